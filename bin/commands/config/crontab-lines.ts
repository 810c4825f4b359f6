/**
 * Parses a crontab the way Debian's cron does (crontab(5)). `crontab-timers.ts` then converts the entries to timers.
 *
 *     line     = blank | "#" … | variable | entry
 *     variable = name "=" value                 quotes around either are removed
 *     entry    = [ "-" ] ( five fields | "@" nickname ) [ user ] [ "-n" | "-q" ] command
 *
 * The flags come from cronie and OpenBSD. They only control syslog and mail, so they're dropped.
 *
 * A variable applies to the entries below it. Values aren't expanded.
 */

import { undecodable } from "../../../src/system/decode-text.ts";

/** An error in a crontab. `line` and `column` are 1-based, and columns count UTF-16 code units. */
export interface CrontabProblem {
  readonly line: number;
  readonly column: number;
  readonly message: string;
  readonly hint?: string;
}

export interface CrontabVariable {
  readonly line: number;
  readonly name: string;
  readonly value: string;
}

/** A scheduled command. */
export interface CrontabEntry {
  readonly line: number;
  /** The five fields exactly as written, or a nickname such as `@daily`. */
  readonly expression: string;
  /** The 1-based column where the expression starts. */
  readonly column: number;
  /** The user to run the command as. Only system crontabs have this field. */
  readonly user: string | undefined;
  /** The 1-based column where the user starts, or 0 if there is no user. */
  readonly userColumn: number;
  /** The rest of the line, with `%` and its escapes still unprocessed. */
  readonly command: string;
  /** The variables assigned above this entry. The last assignment wins. */
  readonly variables: ReadonlyMap<string, string>;
}

export interface Crontab {
  readonly entries: readonly CrontabEntry[];
  readonly variables: readonly CrontabVariable[];
  readonly problems: readonly CrontabProblem[];
  /** Lines from which a trailing carriage return was stripped. */
  readonly carriageReturnLines: readonly number[];
}

interface SchedulePrefix {
  readonly expression: string;
  readonly column: number;
  readonly rest: string;
  readonly restColumn: number;
}

/** In UTF-16 code units. Longer lines are rejected, unless they're comments. */
export const maxLineLength = 64 * 1024;
const fieldCount = 5;
const variablePattern = /^[ \t]*(?:"([^"]*)"|'([^']*)'|([^\s"'=]+))[ \t]*=[ \t]*(.*)$/;
/**
 * Matches a word that looks like a time field rather than a command or user. Case-sensitive, because `mon` is also a
 * program.
 */
const sixthFieldPattern = /^(?:[*?\d][*\d,/#-]*|(?:SUN|MON|TUE|WED|THU|FRI|SAT)(?:[-,#]\w+)*)(?:[ \t]|$)/;
const namePattern = /^[A-Za-z_][A-Za-z0-9_]*$/;

/** Parses a crontab, collecting every error. With `isSystem`, each entry has a user field before the command. */
export function parseCrontab(text: string, isSystem: boolean): Crontab {
  const parser = new CrontabParser(isSystem);
  const lines = text.split(/\n|\r(?!\r*(?:\n|$))/);
  // A trailing newline doesn't start another line.
  if (lines.at(-1) === "") lines.pop();
  lines.forEach((line, index) => {
    parser.parseLine(line, index + 1);
  });
  return parser;
}

class CrontabParser implements Crontab {
  readonly entries: CrontabEntry[] = [];
  readonly variables: CrontabVariable[] = [];
  readonly problems: CrontabProblem[] = [];
  readonly carriageReturnLines: number[] = [];
  readonly #isSystem: boolean;
  #currentVariables: ReadonlyMap<string, string> = new Map();

  constructor(isSystem: boolean) {
    this.#isSystem = isSystem;
  }

  parseLine(raw: string, line: number): void {
    const text = raw.slice(0, raw.search(/\r|$/));
    if (text !== raw) this.carriageReturnLines.push(line);
    const start = text.search(/[^ \t\u00a0]/);
    if (start < 0 || text[start] === "#") return;

    if (text.length > maxLineLength) {
      this.#addProblem(line, maxLineLength + 1, `Line is too long (limit: ${maxLineLength} characters)`);
    } else if (text.includes("\0")) {
      this.#addProblem(line, text.indexOf("\0") + 1, "Line contains a NUL character");
    } else if (text.includes("\ufffd")) {
      this.#addProblem(line, text.indexOf("\ufffd") + 1, `Line ${undecodable}`);
    } else if (findNoBreakSpace(text) >= 0) {
      const hint = "Copying from a web page can add them. Replace it with a plain space";
      this.#addProblem(line, findNoBreakSpace(text) + 1, "Line contains a no-break space (U+00A0)", hint);
    } else if (!this.#parseVariable(text, line)) {
      this.#parseEntry(text, text[start] === "-" ? start + 1 : start, line);
    }
  }

  #parseVariable(text: string, line: number): boolean {
    const [, doubleQuoted, singleQuoted, bare, rest = ""] = variablePattern.exec(text) ?? [];
    const name = doubleQuoted ?? singleQuoted ?? bare;
    // The pattern allows no spaces in a bare name, so "5 * * * * A=b c" is an entry.
    if (name === undefined) return false;
    if (!namePattern.test(name)) {
      this.#addProblem(line, text.search(/[^ \t]/) + 1, `Invalid variable name: "${name}"`);
      return true;
    }

    const value = unquote(rest);
    this.variables.push({ line, name, value });
    this.#currentVariables = new Map(this.#currentVariables).set(name, value);
    return true;
  }

  #parseEntry(text: string, start: number, line: number): void {
    const head = this.#parseSchedule(text, start, line);
    if (head === undefined) return;

    const { expression, column } = head;
    if (!expression.startsWith("@") && sixthFieldPattern.test(head.rest)) {
      const message = `Expected ${fieldCount} fields, got a sixth: ${splitWord(head.rest).word}`;
      this.#addProblem(line, head.restColumn, message, "Crontabs have no seconds field, so remove the first field");
      return;
    }

    const words = this.#isSystem ? splitWord(head.rest) : undefined;
    const command = (words ?? head).rest.replace(/^(-[nq]+[ \t]+)+/, "");
    if (command.trim() === "") {
      const expected = this.#isSystem && (words?.word ?? "") === "" ? "a user and a command" : "a command";
      this.#addProblem(line, text.length + 1, `Missing ${expected} after ${expression}`);
      return;
    }

    const user = words?.word;
    const userColumn = user === undefined ? 0 : head.restColumn;
    this.entries.push({ line, expression, column, user, userColumn, command, variables: this.#currentVariables });
  }

  #parseSchedule(text: string, start: number, line: number): SchedulePrefix | undefined {
    const expectedCount = text[start] === "@" ? 1 : fieldCount;
    let at = start;
    let end = start;

    for (let count = 0; count < expectedCount; count++) {
      if (at >= text.length) {
        const got = `${count} ${count === 1 ? "field" : "fields"}`;
        const hint = "The fields are: minute hour day-of-month month day-of-week";
        this.#addProblem(line, text.length + 1, `Expected ${expectedCount} fields and a command, got ${got}`, hint);
        return undefined;
      }
      end = endOfWord(text, at);
      at = startOfWord(text, end);
    }

    return { expression: text.slice(start, end), column: start + 1, rest: text.slice(at), restColumn: at + 1 };
  }

  #addProblem(line: number, column: number, message: string, hint?: string): void {
    this.problems.push({ line, column, message, ...(hint !== undefined && { hint }) });
  }
}

/** Neither cron nor a shell takes one for a space, so it's only intended inside quotes. */
function findNoBreakSpace(text: string): number {
  return text.replace(/"[^"]*"|'[^']*'/g, (quoted) => " ".repeat(quoted.length)).indexOf("\u00a0");
}

/** Trims a value and strips one pair of matching quotes. */
function unquote(text: string): string {
  const value = text.trim();
  const quote = value[0];
  const isQuoted = value.length >= 2 && (quote === '"' || quote === "'") && value.at(-1) === quote;
  return isQuoted ? value.slice(1, -1) : value;
}

function splitWord(text: string): { readonly word: string; readonly rest: string } {
  const end = endOfWord(text, 0);
  return { word: text.slice(0, end), rest: text.slice(startOfWord(text, end)) };
}

function endOfWord(text: string, from: number): number {
  let at = from;
  while (at < text.length && !isBlank(text[at])) at += 1;
  return at;
}

function startOfWord(text: string, from: number): number {
  let at = from;
  while (at < text.length && isBlank(text[at])) at += 1;
  return at;
}

function isBlank(character: string | undefined): boolean {
  return character === " " || character === "\t";
}

/** A crontab command after `%` processing. */
export interface CrontabCommand {
  /** The command line to pass to the shell. */
  readonly shellText: string;
  /** The command's standard input, or undefined if it's empty. */
  readonly input: string | undefined;
}

/**
 * Splits a command at its first unescaped `%`. The rest becomes standard input, where further `%` signs are newlines.
 * As in Debian's cron, `\\` in the command becomes a single backslash, and the input always ends with a newline.
 */
export function splitCommand(command: string): CrontabCommand {
  let shellText = "";
  let input: string | undefined;
  let isEscaped = false;
  const add = (text: string): void => {
    if (input === undefined) shellText += text;
    else input += text;
  };

  for (const character of command) {
    const wasEscaped = isEscaped;
    if (wasEscaped && character === "\\" && input === undefined) {
      shellText += character;
      isEscaped = false;
      continue;
    }

    isEscaped = character === "\\";
    if (wasEscaped && character !== "%") add("\\");
    if (isEscaped) continue;
    if (character !== "%" || wasEscaped) add(character);
    else if (input === undefined) input = "";
    else add("\n");
  }

  if (isEscaped) add("\\");
  if (input === undefined || input === "") return { shellText, input: undefined };
  return { shellText, input: input.endsWith("\n") ? input : `${input}\n` };
}
