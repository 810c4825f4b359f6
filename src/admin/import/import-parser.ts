/**
 * Parses an export, and collects its errors instead of stopping at the first.
 *
 * Nothing is imported until every line has been validated, and a pipe can only be read once, so the lines wait
 * in temporary files.
 */

import type { InputOf } from "../../contract/operations.ts";
import { optionError, parseInteger, validateOptions } from "../../core/options/option-parser.ts";
import { parseScheduleOptions } from "../../core/options/options.ts";
import { isOneShot } from "../../core/plan/recurrence.ts";
import { taskOf } from "../../engine/commands/registration.ts";
import type { Recurrences } from "../../engine/scheduling/recurrences.ts";
import { isKronError, KronError } from "../../primitives/errors.ts";
import type { RawOptions } from "../../primitives/guards.ts";
import { DiskPayloadFiles } from "../../snapshot/payloads/disk-payload-files.ts";
import { pluralize } from "../../text/format.ts";
import { exportFormat } from "../export/export-format.ts";
import { ImportedHistory, type StoredLine } from "./imported-history.ts";
import { type ImportedItem, ItemParser } from "./imported-item.ts";
import { ImportedSettings } from "./imported-settings.ts";
import { replacementOf, stateOfLine, withImportedRows } from "./item-state.ts";
import { optionsOf, parseLine, parseTime } from "./line-fields.ts";

/** A line and its 1-based line number. */
export interface NumberedLine {
  readonly number: number;
  readonly text: string;
}

export interface LineProblem {
  readonly line: number;
  readonly message: string;
}

const maxProblems = 20;
/** An import of up to this many characters needs no temporary file. */
const maxResidentLength = 4 << 20;

/** The first export format that has a closing line. */
const closedSinceFormat = 3;

const headerFields: ReadonlySet<string> = new Set([
  ...["kind", "version", "format", "source", "asOfEntry", "asOfMs", "exportedAtMs", "timers", "history", "stored"],
]);

export interface Destination {
  /** Whether it already has an item with this ID, which the line is to replace. */
  readonly exists: boolean;
  /** Returns its number for one of the export's history rows, or 0 if it doesn't have that row. */
  readonly rowOf: (sourceRow: number) => number;
}

/** Parses an export line by line. The caller must close it. */
export class ImportParser {
  readonly items: ImportedItem[] = [];
  readonly settings = new ImportedSettings();
  readonly history: ImportedHistory;
  readonly problems: LineProblem[] = [];
  problemCount = 0;
  /** Items that had already finished, and have no state. They only come back through their history. */
  finishedTimers = 0;
  readonly #recurrences: Recurrences;
  readonly #files = new DiskPayloadFiles();
  #itemParser: ItemParser;
  #storedLength = 0;
  #lastNumber = 0;
  #header: { readonly format: number; readonly timerCount?: number; readonly hasHistory?: boolean } | undefined;
  #hasEnded = false;

  constructor(recurrences: Recurrences) {
    this.#recurrences = recurrences;
    this.#itemParser = new ItemParser(recurrences, exportFormat, undefined);
    this.history = new ImportedHistory({ recurrences, read: (line) => this.#read(line) });
  }

  get hasHistory(): boolean {
    return this.#header?.hasHistory === true;
  }

  /** Items whose next due time differs under this machine's time zone rules. */
  get rescheduled(): number {
    return this.#itemParser.rescheduled;
  }

  addLine({ number, text }: NumberedLine): void {
    this.#lastNumber = number;
    try {
      this.#parseRecord({ number, text });
    } catch (error) {
      if (!isKronError(error)) throw error;
      this.#addProblem(number, error.hint === undefined ? error.message : `${error.message} (${error.hint})`);
    }
  }

  /** Call once, after the last line. */
  finish(): void {
    if (this.#header === undefined) {
      if (this.problemCount === 0) this.#addProblem(1, 'The file is empty; expected a header line of kind "export"');
      return;
    }

    const { format, timerCount } = this.#header;
    const { count } = this.#itemParser;
    if (format >= closedSinceFormat && !this.#hasEnded) {
      this.#addProblem(this.#lastNumber, 'The file was cut off: expected a last line of kind "end". Export it again');
    } else if (timerCount !== undefined && timerCount !== count && this.problemCount === 0) {
      this.#addProblem(
        1,
        `The file is incomplete: the header lists ${pluralize(timerCount, "timer")}, but the file has ${count}`,
      );
    }
  }

  /** Returns the call that writes an item. */
  scheduleInputOf(item: ImportedItem, { exists, rowOf }: Destination): InputOf<"timer.schedule"> {
    const { id, imported, isJob } = item;
    const line = this.#read(item.line);
    const input = { id, options: optionsOf(line), isDeclared: true };
    if (line.state === undefined) return { ...input, imported };

    const { payload, ...options } = input.options;
    const { definition } = parseScheduleOptions("timer", options, (schedule) =>
      this.#recurrences.compileStored("timer", schedule),
    );
    const state = stateOfLine(line, definition);
    if (exists) {
      const { waitingAtMs, dependsOn } = { ...replacementOf(state, definition) };
      return { ...input, imported: { ...imported, waitingAtMs, dependsOn: dependsOn && { ...dependsOn } } };
    }

    // Without the history, a recurring timer's newest row may be an old failure.
    const { rowCount, lastRow } = this.history.rowsOf(id);
    const rows = { rowCount, lastRow: isJob || this.hasHistory ? rowOf(lastRow) : 0 };
    return { ...input, imported: { ...imported, state: { ...withImportedRows(state, rowOf), ...rows } } };
  }

  close(): void {
    this.#files.close();
  }

  #read(line: StoredLine): RawOptions {
    return parseLine(typeof line === "string" ? line : new TextDecoder().decode(this.#files.read(line)));
  }

  #store(text: string): StoredLine {
    this.#storedLength += text.length;
    if (this.#storedLength <= maxResidentLength) return text;
    return this.#files.write(Buffer.from(text)) ?? text;
  }

  #addProblem(line: number, message: string): void {
    this.problemCount += 1;
    if (this.problems.length < maxProblems) this.problems.push({ line, message });
  }

  #parseRecord({ number, text }: NumberedLine): void {
    const line = parseLine(text);
    const { kind } = line;
    if (this.#header === undefined) {
      this.#header = { format: 0 };
      if (kind !== "export") throw invalidKindError('"export" in the first line', kind);
      this.#parseHeader(validateOptions(line, "the first line", "", headerFields));
      return;
    }

    if (this.#hasEnded) throw optionError("kind", 'Expected nothing after the line of kind "end"');
    if (kind === "timer") this.#addItem(line, number, text);
    else if (kind === "history") this.history.addLine(line, this.#store(text));
    else if (kind === "queue") this.settings.addQueue(line);
    else if (kind === "pause") this.settings.addPause(line);
    else if (kind === "tokens") this.settings.addTokens(line);
    else if (kind === "sync") this.settings.addMarks(line);
    else if (kind === "ids") this.settings.addReservedIds(line);
    else if (kind === "end") this.#parseEnd(line);
    else throw invalidKindError('"timer", "history", "queue", "pause", "tokens", "sync", "ids", or "end"', kind);
  }

  #parseHeader({ format, timers, asOfMs, history, stored }: RawOptions): void {
    if (!Number.isInteger(format) || (format as number) < 1 || (format as number) > exportFormat) {
      throw new KronError("KRON_OPTION_INVALID", `Unsupported export format (expected format 1 to ${exportFormat})`, {
        hint: "Use the version of Kron that created the export, or a later one",
      });
    }

    this.#header = {
      format: format as number,
      hasHistory: history === true,
      ...(timers !== undefined && { timerCount: parseInteger(timers, "timers", 0, Number.MAX_SAFE_INTEGER) }),
    };
    this.#itemParser = new ItemParser(this.#recurrences, format as number, parseTime(asOfMs, "asOfMs"));
    if (stored !== undefined) this.settings.setSource(stored);
  }

  #parseEnd({ historyLines }: RawOptions): void {
    this.#hasEnded = true;
    const { lineCount } = this.history;
    const expected = parseInteger(historyLines ?? lineCount, "historyLines", 0, Number.MAX_SAFE_INTEGER);
    if (expected === lineCount || this.problemCount > 0) return;

    const message = `The file is incomplete: this line lists ${pluralize(expected, "line")} of history, but the file has ${lineCount}`;
    throw optionError("historyLines", message);
  }

  #addItem(fields: RawOptions, number: number, text: string): void {
    const { id, definition, item } = this.#itemParser.parse(fields, number, text.length);
    const line = this.#store(text);
    const task = taskOf(definition);
    this.history.addItem(id, {
      line,
      task,
      isJob: isOneShot(definition),
      status: fields.status ?? "active",
      hasState: fields.state !== undefined,
    });

    if (item === undefined) this.finishedTimers += 1;
    else this.items.push({ ...item, line });
  }
}

function invalidKindError(expected: string, got: unknown): KronError {
  const actual = typeof got === "string" ? `"${got.slice(0, 40)}"` : "none";
  return optionError("kind", `Expected kind to be ${expected}, got ${actual}`);
}
