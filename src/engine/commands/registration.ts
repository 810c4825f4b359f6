/** Checks the arguments of `schedule`, converts them for the engine, and says which timers a call may not change. */

import type { TimerDefinition } from "../../core/model/definition.ts";
import { definitionKey } from "../../core/model/definition-codec.ts";
import { splitScopedId } from "../../core/model/ids.ts";
import { loggedPayload } from "../../core/model/payload.ts";
import { optionError } from "../../core/options/option-parser.ts";
import { parseScheduleOptions } from "../../core/options/options.ts";
import { isOneShot } from "../../core/plan/recurrence.ts";
import type { TimerRequest } from "../../core/plan/schedule-plan.ts";
import { clockToleranceMs } from "../../core/state/clock-history.ts";
import { floatColumn } from "../../core/state/column.ts";
import type { EndedId } from "../../core/state/tombstones.ts";
import { formatInstant } from "../../core/time/instant.ts";
import { refuseRedacted } from "../../core/views/redact.ts";
import type { Clock } from "../../ports.ts";
import { KronError } from "../../primitives/errors.ts";
import { taskCheckOf } from "../../primitives/hash.ts";
import type { Recurrences } from "../scheduling/recurrences.ts";

/** A timer as `schedule` asks for it, read and checked. */
export interface Registration extends TimerRequest {
  /** The bytes of the payload. */
  readonly payloadBytes: number;
  /** Names a call that may be sent twice because its answer was lost. It then takes effect once. */
  readonly requestId?: string | undefined;
  /** Whether it is a row of the outbox, which may change only a job: see `whyRowMayNotChange`. */
  readonly isRow?: boolean | undefined;
  /** `askedAtMs` on this machine's monotonic clock. Set for calls that may be queued. */
  readonly askedMonotonicMs?: number | undefined;
}

/** Corrects `askedAtMs` if the clock has stepped since the call, such as when NTP answers between `schedule()` and `start()`. */
export function withCurrentClock(registration: Registration, clock: Clock): Registration {
  const { askedAtMs, askedMonotonicMs, definition } = registration;
  if (askedMonotonicMs === undefined || definition.schedule.kind !== "after") return registration;
  const currentMs = Math.max(0, Math.round(clock.nowMs() - (clock.monotonicMs() - askedMonotonicMs)));
  return Math.abs(currentMs - askedAtMs) > clockToleranceMs ? { ...registration, askedAtMs: currentMs } : registration;
}

/**
 * `KRON_FORBIDDEN` if a row of the outbox may not give the timer `id` the definition `asked`, as it has `existing`. A row may change only a
 * one-shot of the task that it names, because other programs than the application can write rows.
 */
export function whyRowMayNotChange(
  id: string,
  existing: TimerDefinition,
  asked: TimerDefinition,
): KronError | undefined {
  const { target } = existing;
  const isSameTask = target.kind === "task" && asked.target.kind === "task" && target.task === asked.target.task;
  if (isSameTask && isOneShot(existing)) return undefined;
  const message = `Timer "${splitScopedId(id).name}" exists and is no one-shot of this task, so a transaction cannot change it`;
  return new KronError("KRON_FORBIDDEN", message, { hint: "Use another id, or call kron.schedule() after the commit" });
}

/** How long after `start()` a process may still give its callbacks, as it may wait for a database first. */
const startingMs = 60_000;

/**
 * The timers that one process has given a callback. Each process has to give its callbacks again, and may do so after `start()`. Such a call
 * is a declaration, too.
 */
export class GivenCallbacks {
  /** The reference of the timer in each slot at that time, plus 1. It shows whether the slot belongs to another timer now. */
  readonly #references = floatColumn();
  #startEndsMonotonicMs = Number.POSITIVE_INFINITY;

  /** `start()` has ended. */
  endStart(monotonicMs: number): void {
    this.#startEndsMonotonicMs = monotonicMs + startingMs;
  }

  isStarting(monotonicMs: number): boolean {
    return monotonicMs < this.#startEndsMonotonicMs;
  }

  has(slot: number, reference: number): boolean {
    return this.#references.get(slot) === reference + 1;
  }

  add(slot: number, reference: number): void {
    this.#references.set(slot, reference + 1);
  }
}

/** Reads `id` and `options`. The payload is not copied. Throws as `parseScheduleOptions` does. */
export function readRegistration(
  id: unknown,
  options: unknown,
  recurrences: Recurrences,
  askedAtMs: number,
  isDeclared = false,
  askedMonotonicMs?: number,
): Registration {
  const request = parseScheduleOptions(id, options, (schedule) =>
    // The id is checked before the schedule.
    recurrences.compile(id as string, schedule),
  );
  const { definition, atMs, payload, payloadBytes, tags } = request;
  refuseRedacted(definition.target, "A timer is shown without its secrets: give the target with them");
  if (atMs !== undefined) refuseSeconds(atMs, askedAtMs);
  // One literal: copying members would take half of the time when an application schedules 100,000 timers.
  return {
    id: request.id,
    definition,
    key: definitionKey(definition),
    atMs,
    payload: loggedPayload(payload),
    payloadBytes,
    tags,
    askedAtMs,
    askedMonotonicMs,
    isDeclared,
  };
}

/** Seconds in place of milliseconds give an instant before 1974. The one-shot would run at once, long before the time that was meant. */
function refuseSeconds(atMs: number, nowMs: number): void {
  if (atMs < 1e9 || atMs >= 1e11 || nowMs < 1e12) return;
  const hint = `If ${atMs} are seconds since 1970, multiply them by 1000`;
  throw optionError("at", `Expected at to be a recent or future time, got ${formatInstant(atMs)}`, hint);
}

/** Whether `enqueue` could have created this definition. The log stores an enqueued job as a task with `after: 0`. */
export function isLikeEnqueuedJob({ target, schedule }: TimerDefinition): boolean {
  return target.kind === "task" && schedule.kind === "after" && schedule.afterMs === 0;
}

// An id belongs to one task. A job of another task is refused, as one of the two would not run, and would get the result of the other.

/** The task of a definition; undefined for other targets. */
export function taskOf({ target }: TimerDefinition): string | undefined {
  return target.kind === "task" ? target.task : undefined;
}

/**
 * The error `KRON_ID_TAKEN` if `call` cannot have the id of a timer with the definition `existing`; undefined if it can.
 *
 * `enqueue` changes no timer, so the timer must be a job of the same task. `schedule` may change a recurring timer, or what an application
 * declares, or give a task to a timer that had none.
 */
export function whyTaken(
  existing: TimerDefinition,
  { id, definition, isDeclared }: Registration,
  call: "enqueue" | "schedule",
): KronError | undefined {
  const existingTask = taskOf(existing);
  const task = taskOf(definition);
  if (task === undefined || (existingTask === task && (call === "schedule" || isOneShot(existing)))) return undefined;
  const mayChange =
    isDeclared === true || existingTask === undefined || !(isOneShot(existing) || isOneShot(definition));
  if (call === "schedule" && mayChange) return undefined;
  const kind = isOneShot(existing) ? "a one-shot" : "a recurring timer";
  const whose = existingTask === undefined ? "without a task" : `of the task "${existingTask}"`;
  return idTaken(id, `${kind} ${whose}`, task);
}

/** The same for a job with the id of a forgotten timer. Its task is known only by `taskCheckOf`, so the answer needs no history. */
export function whyEndedIdTaken(ended: EndedId, { id, definition }: Registration): KronError | undefined {
  const task = taskOf(definition);
  if (ended.taskCheck === taskCheckOf(task)) return undefined;
  return idTaken(id, "an ended one-shot of another task", task);
}

function idTaken(id: string, owner: string, task: string | undefined): KronError {
  const { name } = splitScopedId(id);
  return new KronError("KRON_ID_TAKEN", `The id "${name}" belongs to ${owner}, so "${task}" cannot have it`, {
    hint: `Give the job another id, such as "${task}:${name}", or cancel the timer first`,
  });
}

/** Throws `KRON_ID_TAKEN` for a job whose id belongs to another timer, or to an earlier job of the list. `definitionOf` finds the timer of an id. */
export function refuseTakenIds(
  jobs: readonly Registration[],
  definitionOf: (id: string) => TimerDefinition | undefined,
): void {
  const earlier = new Map<string, TimerDefinition>();
  for (const job of jobs) {
    const existing = earlier.get(job.id) ?? definitionOf(job.id);
    const taken = existing === undefined ? undefined : whyTaken(existing, job, "enqueue");
    if (taken !== undefined) throw taken;
    earlier.set(job.id, job.definition);
  }
}

/** The approximate size of a registration's record. With a target, the length of `key` shows the size of the definition. */
export function weightOf({ key, payloadBytes, tags }: Registration): number {
  return 256 + payloadBytes + 3 * (tags?.join().length ?? 0) + (key.length > 256 ? 3 * key.length : 0);
}
