/** Converts the values that both items and history rows have: payloads, definitions, and failed attempts. */

import { decodeDefinition } from "../../core/model/items/definition-codec.ts";
import { type ItemDefinition, isEnqueued } from "../../core/model/items/item-definition.ts";
import { allRetryInheritBits } from "../../core/model/items/retry.ts";
import { noPayload } from "../../core/model/payload.ts";
import type { AttemptRecord } from "../../core/model/runs/failures.ts";
import type { LoggedError } from "../../core/model/runs/logged-error.ts";
import type { AttemptOutcome, Termination } from "../../core/model/runs/outcome.ts";
import { decodeValue, type EncodedValue, encodeTrusted } from "../../core/values/encoded-value.ts";
import { convertedFormat } from "./old-snapshot.ts";

const float64Type = 0xcb;
const attemptOutcomes: readonly AttemptOutcome[] = ["SUCCEEDED", "FAILED", "TIMED_OUT", "LOST", "CANCELLED"];

/** Encodes a payload or result from before format 2. Null meant none, so null was NaN, and `noPayload` was Infinity. */
export function convertValue(value: unknown): EncodedValue | null {
  if (value === null || value === undefined) return null;
  if (value === Number.POSITIVE_INFINITY) return noPayload;
  return encodeTrusted(Number.isNaN(value) ? null : value);
}

/** The same for a value that's already msgpack. Only those two numbers need to change. */
export function convertPackedValue(bytes: Uint8Array): EncodedValue | null {
  const value = bytes as EncodedValue;
  return value[0] === float64Type ? convertValue(decodeValue(value)) : value;
}

export function convertDefinition(value: unknown, isEarly: boolean): ItemDefinition {
  const stored = value as readonly unknown[];
  const definition = decodeDefinition(typeof stored[0] === "number" ? numbered(stored) : stored, convertedFormat);
  if (!isEarly) return definition;

  // One bit made a job inherit all of its task's retry options, and only `schedule` could delay it.
  const { schedule, inheritedOptions = 0 } = definition;
  const isDelayed = schedule.kind !== "after" || schedule.afterMs > 0;
  return {
    ...definition,
    ...((inheritedOptions & 1) !== 0 && { inheritedOptions: inheritedOptions | allRetryInheritBits }),
    ...(isDelayed && isEnqueued(definition) && { isScheduled: true }),
  };
}

/** An unnumbered definition has its own version, ends early, and may limit its history's size, which an item no longer can. */
function numbered([, ...fields]: readonly unknown[]): unknown[] {
  const [history, maxInterruptions = null, inherited = null] = fields.slice(13);
  const limits = Array.isArray(history) ? history.slice(0, 2) : [];

  return [...fields.slice(0, 13), limits.some((limit) => limit !== null) ? limits : null, maxInterruptions, inherited];
}

type FailureFields = readonly [
  attempt: number,
  outcome: number,
  endedAtMs: number,
  durationUs: number,
  error: LoggedError,
  termination?: string | null,
  worker?: string | null,
  token?: number,
  process?: string,
];

/** Converts failed attempts that are each a list of fields, as they were in snapshots before format 2. */
export function convertFailures(failures: unknown): AttemptRecord[] {
  return (failures as readonly FailureFields[]).map(
    ([attempt, outcome, endedAtMs, durationUs, error, termination = null, worker = null, token = 0, process]) => ({
      attempt,
      outcome: attemptOutcomes[outcome - 1] as AttemptOutcome,
      endedAtMs,
      durationUs,
      error,
      worker,
      termination: convertTermination(termination),
      token,
      ...(process !== undefined && { process }),
    }),
  );
}

export function convertTermination(termination: unknown): Termination | null {
  return termination === "given-up" ? "abandoned" : ((termination ?? null) as Termination | null);
}
