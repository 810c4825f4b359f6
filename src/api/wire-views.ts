/**
 * Timers, history and runs on the socket. They are tuples in the order of the names below, with null for missing values, so that long lists
 * do not repeat the names. A definition has the same form as in the log.
 *
 * New names are only added at the end. Readers ignore those that they do not know.
 */

import { decodeDefinition, encodeDefinition } from "../core/definition.ts";
import { KronError } from "../core/errors.ts";
import type { HistoryEntry, RunView, TimerFields } from "../core/views.ts";

/** A timer, and the instant from which its schedule counts. */
export interface TimerRow {
  readonly timer: TimerFields;
  readonly anchorMs: number;
}

/** A tuple of plain data. */
export type Tuple = readonly unknown[];

/** The members of a timer. As a literal it is a template: objects that are given their members one by one take twice the time. */
const noTimer: Readonly<Record<keyof TimerFields, unknown>> = {
  id: undefined,
  state: undefined,
  definition: undefined,
  payload: undefined,
  createdAtMs: undefined,
  nextRunAtMs: undefined,
  nextRetryAtMs: undefined,
  lastScheduledAtMs: undefined,
  lastFinishedAtMs: undefined,
  lastDurationMs: undefined,
  lastOutcome: undefined,
  lastError: undefined,
  runningCount: undefined,
  waitingCount: undefined,
  succeededCount: undefined,
  deadCount: undefined,
  missedCount: undefined,
  skippedCount: undefined,
  retriesIn7Days: undefined,
};
const timerNames = [...(Object.keys(noTimer) as (keyof TimerFields)[]), "anchorMs"] as const;
const definitionAt = timerNames.indexOf("definition");
const historyNames: readonly (keyof HistoryEntry)[] = [
  ...(["timerId", "outcome", "runId", "isManual", "scheduledAtMs", "lastScheduledAtMs", "count"] as const),
  ...(["dueAtMs", "startedAtMs", "finishedAtMs", "durationMs", "attempts", "missedCount", "failures"] as const),
  ...(["result", "resultNote", "reason", "ending"] as const),
];
/** Members of a history entry that are missing, rather than undefined, if they have no value. */
const sparseNames: ReadonlySet<keyof HistoryEntry> = new Set(["result", "resultNote", "reason", "ending"]);
const runNames: readonly (keyof RunView)[] = [
  ...(["runId", "timerId", "state", "isManual", "attempt", "maxAttempts", "scheduledAtMs", "dueAtMs"] as const),
  ...(["startedAtMs", "retryAtMs", "missedCount", "target"] as const),
];

/** A timer as a tuple. */
export function packTimer({ timer, anchorMs }: TimerRow): Tuple {
  const tuple: unknown[] = timerNames.map<unknown>((name) => (name === "anchorMs" ? anchorMs : packed(timer[name])));
  tuple[definitionAt] = encodeDefinition(timer.definition);
  return tuple;
}

/** Reads the tuple of a timer. Throws `KRON_IPC_PROTOCOL` if it is none. */
export function unpackTimer(value: unknown): TimerRow {
  const members = tupleOf(value, timerNames, "a timer");
  const timer: Record<string, unknown> = { ...noTimer };
  for (const [at, name] of timerNames.entries()) if (name !== "anchorMs") timer[name] = unpacked(members[at]);
  timer.definition = decodeDefinition(timer.definition);
  return { timer: timer as unknown as TimerFields, anchorMs: Number(members[timerNames.length - 1]) };
}

/** A finished occurrence as a tuple. */
export function packHistory(entry: HistoryEntry): Tuple {
  return historyNames.map((name) => packed(entry[name]));
}

/** Reads the tuple of a history entry. Throws `KRON_IPC_PROTOCOL` if it is none. */
export function unpackHistory(value: unknown): HistoryEntry {
  const members = membersOf(value, historyNames, "an entry of the history");
  const present = members.filter(([name, member]) => member !== undefined || !sparseNames.has(name));
  return Object.fromEntries(present) as unknown as HistoryEntry;
}

/** A live run as a tuple. */
export function packRun(run: RunView): Tuple {
  return runNames.map((name) => run[name] ?? null);
}

/** Reads the tuple of a run. Throws `KRON_IPC_PROTOCOL` if it is none. */
export function unpackRun(value: unknown): RunView {
  return Object.fromEntries(membersOf(value, runNames, "a run")) as unknown as RunView;
}

/** The approximate size of a value on the socket, to limit the size of pages. */
export function roughBytes(value: unknown): number {
  if (typeof value === "string") return value.length + 3;
  if (typeof value !== "object" || value === null) return 6;
  if (value instanceof Uint8Array) return value.length + 5;
  let bytes = 5;
  if (Array.isArray(value)) for (const element of value) bytes += roughBytes(element);
  else for (const [name, member] of Object.entries(value)) bytes += name.length + 3 + roughBytes(member);
  return bytes;
}

/** In a tuple null means no value. So a payload or result that is null is sent as NaN, as in the log. */
function packed(member: unknown): unknown {
  return member === null ? Number.NaN : (member ?? null);
}

function unpacked(member: unknown): unknown {
  return Number.isNaN(member) ? null : (member ?? undefined);
}

function membersOf<Name extends string>(value: unknown, names: readonly Name[], what: string): [Name, unknown][] {
  const tuple = tupleOf(value, names, what);
  return names.map((name, at) => [name, unpacked(tuple[at])]);
}

function tupleOf(value: unknown, names: readonly string[], what: string): Tuple {
  if (Array.isArray(value) && value.length >= names.length) return value;
  throw new KronError("KRON_IPC_PROTOCOL", `Expected ${what} as a tuple of ${names.length} fields`, {
    hint: "Use the same version of Kron on both sides",
  });
}
