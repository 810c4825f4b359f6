/**
 * A live run's failed attempts, packed without loss. While a service is down, every job fails again and again with
 * nearly the same error, so only the differences are stored.
 *
 * `text` has one line of JSON per attempt, newest first. The first line is a `Row`, and each later one is its
 * difference from the row above. A stack is an attachment, with the error's message cut out, so that attempts and runs
 * share it even if each message has its own request ID. Snapshots store both as they are, so any change requires a new
 * format (`format.ts`).
 */

import { estimateStoredBytes } from "../../values/stored-bytes.ts";
import { type LoggedDetails, type LoggedError, maxDetailsBytes } from "./logged-error.ts";
import type { AttemptOutcome, Termination } from "./outcome.ts";

/** An unsuccessful attempt. Times are in epoch milliseconds, and the duration is in microseconds. */
export interface AttemptRecord {
  readonly attempt: number;
  readonly outcome: AttemptOutcome;
  readonly endedAtMs: number;
  readonly durationUs: number;
  readonly error: LoggedError;
  /** The tenant-scoped ID of the worker that ran it, or null if it ran in the runtime or an attached app. */
  readonly worker: string | null;
  /** The fencing token if a worker ran it, and 0 otherwise. */
  readonly token: number;
  /** How it was forcibly stopped, or null if it finished on its own. */
  readonly termination: Termination | null;
  /** As in `Run.process`. Absent if unknown. */
  readonly process?: string;
}

/** How many failed attempts to store per run: the earliest few, and the latest. */
export const maxStoredFailures = 20;

/** How many of the stored failures are the earliest ones. */
export const retainedFirstFailures = 4;

/** A stack without its message, or details that JSON can't represent. */
export type Attachment = string | LoggedDetails;

/** One or more failed attempts: the first 4, and the last 16. Immutable. */
export class Failures {
  readonly text: string;
  readonly attachments: readonly Attachment[];
  /** The approximate size of the attachments that aren't shared with earlier runs. */
  readonly #attachmentBytes: number;
  #firstEndedAtMs: number | undefined;
  #storedBytes: number | undefined;

  /** `previous` is the list that this one extends, whose attachments it starts with. */
  constructor(text: string, attachments: readonly Attachment[], previous: Failures | null = null) {
    const added = attachments.slice(previous?.attachments.length);
    const inheritedBytes = previous === null ? 0 : previous.#attachmentBytes;

    this.text = text;
    this.#firstEndedAtMs = previous?.firstEndedAtMs;
    this.#attachmentBytes = added.reduce((sum, attachment) => sum + unsharedBytesOf(attachment), inheritedBytes);
    this.attachments = (previous?.attachments ?? []).concat(added.map(intern));
  }

  /** Packs attempts, oldest first. Returns null if there are none. */
  static of(attempts: readonly AttemptRecord[]): Failures | null {
    return attempts.reduce<Failures | null>(Failures.append, null);
  }

  /** Returns `previous` plus a newer attempt. */
  static append(previous: Failures | null, attempt: AttemptRecord): Failures {
    const [newest, ...older] = previous?.text.split("\n") ?? [];
    if (previous !== null && older.length + 1 >= maxStoredFailures) {
      return Failures.append(Failures.of(previous.list().toSpliced(retainedFirstFailures, 1)), attempt);
    }

    const attachments = [...(previous?.attachments ?? [])];
    const row = toRow(attempt, attachments);
    const rows = newest === undefined ? [row] : [row, diffRow(row, JSON.parse(newest))];

    return new Failures([...rows.map((item) => JSON.stringify(item)), ...older].join("\n"), attachments, previous);
  }

  /** The approximate memory that the text and attachments take. */
  get bytes(): number {
    return this.text.length + this.#attachmentBytes;
  }

  /** The approximate size in a snapshot, where runs don't share their attachments. */
  get storedBytes(): number {
    this.#storedBytes ??= estimateStoredBytes(this.text) + estimateStoredBytes(this.attachments);
    return this.#storedBytes;
  }

  /** The approximate size of `list()`, assuming that the attempts are alike. */
  get unpackedBytes(): number {
    const { attempt, error } = this.latest();
    const [, message, stack] = error;
    return Math.min(attempt, maxStoredFailures) * (message.length + (stack?.length ?? 0)) + this.bytes;
  }

  /** When the oldest attempt ended. It's cached, because every health check reads it for every run. */
  get firstEndedAtMs(): number {
    this.#firstEndedAtMs ??= (this.list()[0] as AttemptRecord).endedAtMs;
    return this.#firstEndedAtMs;
  }

  /** Unpacks only the newest attempt. */
  latest(): AttemptRecord {
    const [line] = this.text.split("\n", 1) as [string];
    return fromRow(JSON.parse(line), this.attachments);
  }

  /** Unpacks the attempts, oldest first. */
  list(): AttemptRecord[] {
    return [...this.newestFirst()].reverse();
  }

  /** Unpacks the attempts one at a time. */
  *newestFirst(): Generator<AttemptRecord, void> {
    let row: Row | undefined;
    for (const line of this.text.split("\n")) {
      row = row === undefined ? (JSON.parse(line) as Row) : patchRow(row, JSON.parse(line));
      yield fromRow(row, this.attachments);
    }
  }
}

/** The fields that change most often come first, because a difference omits the unchanged ones at its end. */
type Row = readonly [
  attempt: number,
  endedAtMs: number,
  durationUs: number,
  message: string,
  token: number,
  /** JSON, or an attachment's index. */
  details: string | number | null,
  /** How much of the message was cut from the stack, and where. */
  cutLength: number,
  cutAt: number,
  /** An attachment's index. */
  stack: number | null,
  process: string | null,
  worker: string | null,
  name: string,
  code: string | null,
  outcome: AttemptRecord["outcome"],
  termination: AttemptRecord["termination"],
];

/**
 * A logged message can end with text that its stack doesn't have, such as its cause, so we only search for its
 * beginning.
 */
const searchChars = 8;

/** Extends `attachments` with any that the row needs. */
function toRow(record: AttemptRecord, attachments: Attachment[]): Row {
  const { attempt, endedAtMs, durationUs, token, process = null, worker, outcome, termination } = record;
  const [name, message, stack, code, details] = record.error;
  const attach = (attachment: Attachment): number => {
    const index = attachments.indexOf(attachment);
    return index < 0 ? attachments.push(attachment) - 1 : index;
  };

  const [cutAt, cutLength] = findMessage(stack ?? "", message);
  const stackIndex = stack === null ? null : attach(stack.slice(0, cutAt) + stack.slice(cutAt + cutLength));
  const storedDetails = details && (isJson(details) ? JSON.stringify(details) : attach(details));

  const changing = [attempt, endedAtMs, durationUs, message, token, storedDetails ?? null] as const;
  return [...changing, cutLength, cutAt, stackIndex, process, worker, name, code, outcome, termination];
}

function findMessage(stack: string, message: string): [at: number, length: number] {
  const wholeAt = stack.indexOf(message);
  if (wholeAt >= 0) return [wholeAt, message.length];

  const at = Math.max(0, stack.indexOf(message.slice(0, searchChars)));
  const length = commonPrefixLength(stack.slice(at), message);
  // Half of a surrogate pair wouldn't survive a snapshot.
  return [at, (message.codePointAt(length - 1) ?? 0) > 0xffff ? length - 1 : length];
}

function fromRow(row: Row, attachments: readonly Attachment[]): AttemptRecord {
  const [attempt, endedAtMs, durationUs, message, token, storedDetails, cutLength, cutAt, stackIndex, ...rest] = row;
  const [process, worker, name, code, outcome, termination] = rest;

  const frames = stackIndex === null ? null : (attachments[stackIndex] as string);
  const stack = frames === null ? null : frames.slice(0, cutAt) + message.slice(0, cutLength) + frames.slice(cutAt);
  const details = typeof storedDetails === "number" ? attachments[storedDetails] : JSON.parse(storedDetails ?? "null");
  const error: AttemptRecord["error"] =
    details === null ? [name, message, stack, code] : [name, message, stack, code, details];

  const record = { attempt, outcome, endedAtMs, durationUs, error, worker, termination, token };
  return process === null ? record : { ...record, process };
}

function isJson(value: unknown): boolean {
  if (typeof value === "number") return Number.isFinite(value);
  if (value === null || typeof value === "string" || typeof value === "boolean") return true;

  const isContainer = Array.isArray(value) || Object.prototype.toString.call(value) === "[object Object]";
  return isContainer && Object.values(value as object).every(isJson);
}

type Field = Row[number];

/** An amount to subtract (0 leaves any field unchanged), a replacement, or a string's new middle. */
type Difference = number | readonly [Field] | readonly [middle: string, prefixLength: number, suffixLength: number];

function diffRow(from: Row, to: Row): Difference[] {
  const differences = to.map((field, index) => diff(from[index] as Field, field));
  while (differences.at(-1) === 0) differences.pop();
  return differences;
}

function patchRow(from: Row, differences: readonly Difference[]): Row {
  return from.map((field, index) => patch(field, differences[index] ?? 0)) as readonly Field[] as Row;
}

function diff(from: Field, to: Field): Difference {
  if (from === to) return 0;
  if (typeof from === "number" && typeof to === "number") return from - to;
  if (typeof from !== "string" || typeof to !== "string") return [to];

  const prefixLength = commonPrefixLength(from, to);
  const maxSuffixLength = Math.min(from.length, to.length) - prefixLength;
  let suffixLength = 0;
  while (suffixLength < maxSuffixLength && from.at(-1 - suffixLength) === to.at(-1 - suffixLength)) suffixLength += 1;

  return [to.slice(prefixLength, to.length - suffixLength), prefixLength, suffixLength];
}

function patch(from: Field, difference: Difference): Field {
  if (difference === 0) return from;
  if (typeof difference === "number") return (from as number) - difference;
  if (difference.length === 1) return difference[0];

  const text = from as string;
  const [middle, prefixLength, suffixLength] = difference;
  return text.slice(0, prefixLength) + middle + text.slice(text.length - suffixLength);
}

function commonPrefixLength(a: string, b: string): number {
  let length = 0;
  while (length < a.length && a[length] === b[length]) length += 1;
  return length;
}

const maxInternedStacks = 256;
const internedStacks = new Map<string, string>();

function intern(attachment: Attachment): Attachment {
  if (typeof attachment !== "string") return attachment;

  const interned = internedStacks.get(attachment);
  if (interned !== undefined) return interned;

  if (internedStacks.size >= maxInternedStacks) internedStacks.clear();
  internedStacks.set(attachment, attachment);
  return attachment;
}

function unsharedBytesOf(attachment: Attachment): number {
  if (typeof attachment !== "string") return maxDetailsBytes;
  return internedStacks.has(attachment) ? 0 : attachment.length;
}
