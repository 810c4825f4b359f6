/**
 * Lines that say nothing about a failure: blank ones, stack frames, the end of a printed object, and what runtimes add
 * around an error.
 */
const noise = /^(?:\s|$|[}\]],?$|Node\.js v\d|Bun v\d|\(node:\d+\) |\(Use `node )/;
const runtimeFooter = /^(?:Node\.js|Bun) v\d/;
/** The first line of an uncaught error, such as `TypeError [ERR_INVALID_URL]: Invalid URL`. */
const errorHeader = /^[\w.]*(?:error|exception)\b/i;

/**
 * Picks the line of a command's output that most likely explains its failure, or "" if there is none. That's the last
 * meaningful line of stderr, or else of stdout. For an uncaught JavaScript error it's the error's first line, which
 * precedes its stack and properties.
 */
export function findFailureReason(stderr: string, stdout: string): string {
  return reasonIn(stderr) ?? reasonIn(stdout) ?? stderr.trimEnd().split("\n").at(-1)?.trim() ?? "";
}

function reasonIn(output: string): string | undefined {
  const lines = output.trimEnd().split(/\r?\n/);
  const meaningful = lines.filter((line) => !noise.test(line));
  const header = runtimeFooter.test(lines.at(-1) ?? "")
    ? meaningful.findLast((line) => errorHeader.test(line))
    : undefined;
  return (header ?? meaningful.at(-1))?.trim();
}
