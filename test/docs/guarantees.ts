/**
 * docs/guarantees.md as data: its sentences, each with the tests it names. A sentence of that page is a promise, unless it
 * stands in a section that promises nothing, introduces what follows (it ends with a colon), or says how to see something.
 */

/** A test as a document names it: the file below test/ without its ending, and the name with `…` for values. */
export interface Reference {
  /** The number of the promise that it proves. */
  readonly mark: string;
  readonly path: string;
  readonly name: string;
}

/** One sentence, or one row of a table. */
export interface Sentence {
  readonly section: string;
  readonly text: string;
  readonly mark: string | undefined;
  readonly references: readonly Reference[];
}

/** The sections that hold no promises. */
export const freeSections: readonly string[] = ["Guarantees", "What Kron does not promise", "Tests"];

// A mark, such as [1.2], counts only behind the full stop of its sentence, or in the last cell of its row.
const markPattern = /\s*\[(\d+\.\d+)\](?:\s*\|)?$/;

/** All sentences that promise something. Throws where a note does not say how to see something. */
export function promisesOf(page: string): Sentence[] {
  const references = referencesOf(page);
  return blocksOf(page)
    .filter(({ section, text }) => !freeSections.includes(section) && !text.endsWith(":"))
    .flatMap(({ section, text, isRow }) =>
      (isRow ? [text] : text.split(/(?<=[.!?]|\[\d+\.\d+\])\s+(?!\[\d+\.\d+\])/)).map((part) => {
        const mark = markPattern.exec(part)?.[1];
        return {
          section,
          text: part.replace(markPattern, ""),
          mark,
          references: references.filter((each) => each.mark === mark),
        };
      }),
    );
}

/** The rows of the table of tests. */
export function referencesOf(page: string): Reference[] {
  const rows = page.matchAll(/^\| (\d+\.\d+) +\| ([\w/-]+) +\| (.*?) +\|$/gm);
  return [...rows].map(([, mark = "", path = "", name = ""]) => ({ mark, path, name }));
}

/** What a file of tests calls its tests, with `…` where it fills in a value. */
export function testNamesOf(source: string): Set<string> {
  const names = new Set<string>();
  for (const [, plain, template] of source.matchAll(/^\s*test\(\s*(?:"((?:[^"\\]|\\.)*)"|`((?:[^`\\]|\\.)*)`)/gm)) {
    const name = plain ?? template?.replace(/\$\{[^}]*\}/g, "…") ?? "";
    names.add(name.replace(/\\(.)/g, "$1"));
  }
  return names;
}

interface Block {
  readonly section: string;
  readonly text: string;
  readonly isRow: boolean;
}

/** Paragraphs, items of lists and rows of tables, each on one line. Code and the heads of tables are left out. */
function blocksOf(page: string): Block[] {
  const blocks: Block[] = [];
  let section = "";
  let open: string[] = [];
  const close = (): void => {
    if (open.length > 0) blocks.push({ section, text: open.join(" "), isRow: false });
    open = [];
  };
  const lines = page.replace(/^```[\s\S]*?^```$/gm, "").split("\n");
  for (const [index, line] of lines.entries()) {
    const heading = /^#+ (.*)$/.exec(line);
    if (line.trim() === "" || heading !== null || /^(?:[-*] |\||> )/.test(line)) close();
    if (heading !== null) section = heading[1] ?? "";
    else if (line.startsWith("> ")) checkNote(line);
    else if (line.startsWith("|")) {
      const isHead = /^\| *-/.test(line) || /^\| *-/.test(lines[index + 1] ?? "");
      if (!isHead) blocks.push({ section, text: line, isRow: true });
    } else if (line.trim() !== "") open.push(line.replace(/^[-*] /, "").trim());
  }
  close();
  return blocks;
}

function checkNote(line: string): void {
  if (!line.startsWith("> See it: ")) throw new Error(`Expected a note to begin with "See it:", got ${line}`);
}
