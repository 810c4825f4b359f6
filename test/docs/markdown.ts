/** Parses the fenced blocks of a Markdown page, without running them. */

/** Maps each allowed block kind (the first word of the info string) to how it's checked. */
export const blockKinds = {
  ts: "code",
  js: "code",
  sh: "commands",
  console: "commands",
  json: "data",
  jsonl: "data",
  crontab: "data",
  ini: "data",
  text: "shown",
  dockerfile: "shown",
  yaml: "shown",
} as const;

/** How a block is checked: run as code, run command by command, parsed or written as data, or only displayed. */
export type BlockHandling = (typeof blockKinds)[keyof typeof blockKinds];

/** A fenced block. `line` is the 1-based number of its first content line. */
export interface Block {
  readonly kind: keyof typeof blockKinds;
  readonly treatment: BlockHandling;
  /**
   * From `file=…` in the info string. The block is written to this path in the page's directory before anything runs.
   */
  readonly file: string | undefined;
  readonly line: number;
  readonly text: string;
}

/** A parsed page. Problems are formatted as `line: message`. */
export interface Page {
  /** Relative to the repository root. */
  readonly path: string;
  readonly blocks: readonly Block[];
  readonly problems: readonly string[];
}

/** Parses `text`, the Markdown source of the page at `path`. */
export function parsePage(path: string, text: string): Page {
  const blocks: Block[] = [];
  const problems: string[] = [];
  const lines = text.split("\n");
  for (let index = 0; index < lines.length; index += 1) {
    const fence = /^( {0,3})(`{3,}|~{3,})\s*(.*)$/.exec(lines[index] ?? "");
    if (fence === null) {
      const isCode = /^(\t| {4})\s*\S/.test(lines[index] ?? "") && (lines[index - 1] ?? "").trim() === "";
      if (isCode) problems.push(`${index + 1}: indented code blocks can't be checked; use a fenced block`);
      continue;
    }
    const [, indent = "", delimiter = "", info = ""] = fence;
    const startLine = index + 1;
    do index += 1;
    while (index < lines.length && !(lines[index] ?? "").trim().startsWith(delimiter));
    const body = lines
      .slice(startLine, index)
      .map((line) => (line.startsWith(indent) ? line.slice(indent.length) : line));
    const block = parseBlock(info, startLine + 1, body.join("\n"));
    if (typeof block === "string") problems.push(`${startLine}: ${block}`);
    else addBlock(blocks, block);
  }
  return { path, blocks, problems };
}

/** A file's code may span several blocks. They're merged with padding, so line numbers still match the page. */
function addBlock(blocks: Block[], block: Block): void {
  const index = blocks.findIndex(({ file, kind }) => file !== undefined && file === block.file && kind === block.kind);
  const first = blocks[index];
  if (first === undefined || first.treatment !== "code") {
    blocks.push(block);
    return;
  }
  const gap = block.line - first.line - first.text.split("\n").length + 1;
  blocks[index] = { ...first, text: `${first.text}${"\n".repeat(gap)}${block.text}` };
}

function parseBlock(info: string, line: number, text: string): Block | string {
  const [kind = "", ...words] = info.trim().split(/\s+/);
  if (!isKind(kind)) return `expected a block of a known kind (${Object.keys(blockKinds).join(", ")}), got "${kind}"`;
  const file = words.find((word) => word.startsWith("file="))?.slice("file=".length);
  const unknown = words.find((word) => !word.startsWith("file="));
  if (unknown !== undefined) return `expected file=<path> after ${kind}, got "${unknown}"`;
  if (file !== undefined && (file.startsWith("/") || file.split("/").includes(".."))) {
    return `expected a file inside the page's directory, got "${file}"`;
  }
  const treatment = blockKinds[kind];
  if (treatment === "shown") {
    const command = text.split("\n").find((line) => /^(\$ |(npx )?kron [a-z]|npm [a-z]|node )/.test(line));
    if (command !== undefined) return `commands in a ${kind} block aren't run; use sh or console: ${command}`;
  }
  return { kind, treatment, file, line, text };
}

function isKind(word: string): word is keyof typeof blockKinds {
  return Object.hasOwn(blockKinds, word);
}

/** A command and, in a `console` block, the output shown below it. */
export interface Command {
  readonly command: string;
  readonly line: number;
  /** Undefined in `sh` blocks, which don't show output. */
  readonly output: string | undefined;
}

/**
 * Splits a block into commands. In `sh`, each line is a command, except for comments, continuations, and heredocs. In
 * `console`, a command starts with `$ `, and the lines up to the next prompt are its output.
 */
export function parseCommands({ kind, line, text }: Block): Command[] {
  const commands: { command: string; line: number; output: string | undefined }[] = [];
  const lines = text.split("\n");
  for (let index = 0; index < lines.length; index += 1) {
    const first = lines[index] ?? "";
    const isCommand = kind === "console" ? first.startsWith("$ ") : !/^\s*(#.*)?$/.test(first);
    if (!isCommand) {
      const last = commands.at(-1);
      if (kind === "console" && last !== undefined) last.output += `${first}\n`;
      continue;
    }
    const startLine = line + index;
    let command = kind === "console" ? first.slice(2) : first;
    const heredocDelimiter = /<<-?\s*['"]?(\w+)/.exec(command)?.[1];
    while (
      index + 1 < lines.length &&
      (heredocDelimiter === undefined ? command.endsWith("\\") : (lines[index] ?? "") !== heredocDelimiter)
    ) {
      index += 1;
      command += `\n${lines[index] ?? ""}`;
    }
    commands.push({ command, line: startLine, output: kind === "console" ? "" : undefined });
  }
  return commands;
}
