/**
 * Names a shell command after its program, for crontab timer IDs and for errors, which must not reveal the command
 * line.
 */

/** Programs that wrap the real command. */
const wrappers: ReadonlySet<string> = new Set([
  ...["sudo", "nice", "ionice", "nohup", "env", "exec", "time", "timeout", "flock", "chronic", "command", "setsid"],
  // Runs every program in a directory, whose name is more informative.
  "run-parts",
]);
/** Programs that run a script named in their arguments. */
const interpreters: ReadonlySet<string> = new Set([
  ...["sh", "bash", "dash", "zsh", "node", "perl", "php", "python", "python2", "python3", "ruby", "deno", "bun"],
]);
/** Setup commands that precede the real one, before an `&&`, `||`, or `;`. */
const setupCommands: ReadonlySet<string> = new Set([
  ...[
    "cd",
    "test",
    "[",
    "[[",
    "export",
    "umask",
    "ulimit",
    "sleep",
    ":",
    "true",
    ".",
    "source",
    "if",
    "then",
    "set",
    "exit",
  ],
]);
/** Other words to ignore: `$(…)`, `flock`'s lock file, and `sudo`'s user. */
const ignoredWords =
  /\$\([^)]*\)|\S*\bflock\s+(?:[-\d][^\s|&;]*\s+)*[^\s|&;]+(?:\s+-c\b)?|(?<=\bsudo\s+(?:-\S+\s+)*)-u\s+\S+/g;
const maxNameLength = 40;
/** The value is matched as the shell would parse it, so no part of a quoted password is mistaken for the program. */
const assignments = /(?<![^\s;&|("'])\w+=(?:"[^"]*"|'[^']*'|\\.|[^\s;&|"'\\])*(?:["'][^"']*$(?<!["']))?/g;

/**
 * Returns the name of the program that does the work, reduced to letters, digits, `.`, `_`, and `-`. Returns `fallback`
 * if there's none.
 */
export function commandName(shellText: string, fallback = "job"): string {
  // The braces of `${HOME}` don't group commands.
  const text = shellText
    .replace(/\$\{(\w*)[^{}]*\}/g, "$$$1")
    .replace(ignoredWords, " ")
    .replace(assignments, " ");
  for (const part of text.split(/&&|\|\||[;|&(){}]/)) {
    const name = programOf(part.trim().split(/\s+/));
    if (name !== "") return name;
  }
  return fallback;
}

function programOf(words: readonly string[]): string {
  let isAfterWrapper = false;
  for (const raw of words) {
    const word = raw.replace(/["'`$\\]/g, "");
    const program = word.slice(word.lastIndexOf("/") + 1);
    if (setupCommands.has(program)) return "";
    if (word === "") continue;
    if (wrappers.has(program) || interpreters.has(program)) isAfterWrapper = true;
    // Skip a wrapper's options and numeric arguments.
    else if (!isAfterWrapper || !/^(-|\d)/.test(word)) return slug(program);
  }
  return isAfterWrapper ? slug(words[0] as string) : "";
}

function slug(program: string): string {
  const base = program.slice(program.lastIndexOf("/") + 1);
  return base
    .replace(/[^A-Za-z0-9._-]+/g, "-")
    .slice(0, maxNameLength)
    .replace(/^[-._]+|[-._]+$/g, "");
}
