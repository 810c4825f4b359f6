/**
 * What a ledger says about a job's past besides its outcomes: which code ran a step, how a step's last try ended, when
 * `isPast` became false, and where an operator released it.
 *
 * A process from format 8 may execute a job long after the upgrade. So all of this is stored where that ignores it.
 */

import { decodeValue, type EncodedValue, encodeTrusted } from "../../values/encoded-value.ts";
import { decodeLedger, EntryKind, encodeLedger, isOnPath, isStep, type LedgerEntry, type Save } from "./ledger.ts";

export const notesSinceFormat = 9;

/**
 * The value of a `STARTED` entry, which has none if the step was cut off. A step is `excused` by a release, or by
 * another payload, which may no longer lead to it. It's `next` if a shutdown or a pause came just before it. A finished
 * step is `last` if its attempt was cut off before it could say whether another followed.
 */
export type TryMark = "failed" | "excused" | "next" | "last";

export function nextStepEntry(name: string): LedgerEntry {
  return { kind: EntryKind.STARTED, name, value: encodeTrusted("next" satisfies TryMark) };
}

/** Marks the step that ends the path as `last`. Returns undefined if it's older than `sinceMs`, or another is known to follow. */
export function withLastMark(entries: readonly LedgerEntry[], sinceMs: number): LedgerEntry[] | undefined {
  const last = entries.findLast((entry) => isOnPath(entry) || entry.kind === EntryKind.STARTED);
  if (last === undefined || !isStep(last) || (last.atMs ?? 0) < sinceMs) return undefined;

  const isMark = (entry: LedgerEntry): boolean => entry.kind === EntryKind.STARTED && tryMarkOf(entry) === "last";
  const mark = { kind: EntryKind.STARTED, name: last.name, value: encodeTrusted("last" satisfies TryMark) };
  return [...entries.filter((entry) => !isMark(entry)), mark];
}

/** The value of a `NOTE`. From its `presentFrom`th call, `isPast` is false for the note's name. */
export type Note = { readonly presentFrom: number; readonly isRelease?: true };

export function noteEntry(name: string, note: Note): LedgerEntry {
  return { kind: EntryKind.NOTE, name, value: encodeTrusted(note) };
}

/** Returns undefined for any other entry. The value may come from any worker. */
export function noteOf({ kind, value }: LedgerEntry): Partial<Note> | undefined {
  return kind === EntryKind.NOTE && value !== null ? Object(decodeValue(value)) : undefined;
}

/** Returns the fingerprint of the code that ran a step, if that's known. See `StepValue`. */
export function codeOfStep({ value }: LedgerEntry): unknown {
  const fields = decodeValue(value ?? undefined);
  return Array.isArray(fields) ? fields[2] : undefined;
}

export function tryMarkOf({ value }: LedgerEntry): unknown {
  return decodeValue(value ?? undefined);
}

/** Gives each `STARTED` entry the mark that `marks` has for its name, if it has that name. */
export function withTryMarks(entries: readonly LedgerEntry[], marks: ReadonlyMap<string, TryMark>): LedgerEntry[] {
  return entries.map((entry) => {
    const mark = entry.kind === EntryKind.STARTED ? marks.get(entry.name) : undefined;
    return mark === undefined ? entry : { ...entry, value: encodeTrusted(mark) };
  });
}

/** Returns `ledger` itself if it has no tried steps to excuse. */
export function excuseTries(ledger: EncodedValue | undefined): EncodedValue | undefined {
  const { cursor, entries } = decodeLedger(ledger);
  const tried = entries.filter(({ kind }) => kind === EntryKind.STARTED);
  if (tried.length === 0) return ledger;
  return encodeLedger({ cursor, entries: withTryMarks(entries, new Map(tried.map(({ name }) => [name, "excused"]))) });
}

/** Lets a job that's held at `step` carry on, whatever it has finished or tried so far. */
export function withRelease(ledger: EncodedValue | undefined, step: string, atMs: number): EncodedValue {
  const { cursor, entries } = decodeLedger(excuseTries(ledger));
  const others = entries.filter(({ kind, name }) => kind !== EntryKind.NOTE || name !== step);
  const note = { ...noteEntry(step, { presentFrom: 1, isRelease: true }), atMs };
  return encodeLedger({ cursor, entries: [...others, note] });
}

/** Whether a run has a cursor, or has got anywhere with its steps. Merely trying the first one doesn't count. */
export function hasLedgerToKeep(ledger: EncodedValue | undefined): boolean {
  if (ledger === undefined) return false;

  const { cursor, entries } = decodeLedger(ledger);
  const isBookkeeping = ({ kind }: LedgerEntry): boolean => kind === EntryKind.STARTED || kind === EntryKind.NOTE;
  return cursor !== undefined || entries.length === 0 || !entries.every(isBookkeeping);
}

/** Leaves out of a save what only `notesSinceFormat` has. */
export function withoutNotes(save: Save): Save {
  const entries = save.entries.flatMap((entry) => {
    if (noteOf(entry) !== undefined || (entry.kind === EntryKind.STARTED && tryMarkOf(entry) === "next")) return [];
    if (!isStep(entry) || codeOfStep(entry) === undefined) return entry;
    return { ...entry, value: encodeTrusted((decodeValue(entry.value ?? undefined) as unknown[]).slice(0, 2)) };
  });
  return { ...save, entries };
}
