/** Decides about due occurrences: they become runs, or are recorded as missed or skipped. */

import { hasStaleDueTime } from "../../core/apply/apply-clock.ts";
import type { TimerDefinition } from "../../core/model/definition.ts";
import { Kind, type LogRecord, type RunDue, type RunStart, recordOf } from "../../core/model/record.ts";
import type { Run } from "../../core/model/run.ts";
import { type DueSpan, passedRecord, planMisfires, restartMs } from "../../core/plan/misfire.ts";
import { isFixedDelay, isOneShot, jitterOf, nextOccurrence, type Recurrence } from "../../core/plan/recurrence.ts";
import { byteColumn } from "../../core/state/column.ts";
import type { State } from "../../core/state/state.ts";
import type { Ledger } from "../log-writer.ts";
import type { Recurrences } from "./recurrences.ts";
import type { TaskOffers, TaskTaker } from "./task-router.ts";
import type { Waits } from "./wait-reasons.ts";

/** How long a due occurrence of an orphaned timer waits for a callback before it is recorded as missed. */
export const orphanSweepMs = 60_000;

/** The parts that `Occurrences` needs. */
export interface OccurrenceDeps {
  readonly ledger: Ledger;
  readonly recurrences: Recurrences;
  /** Whether this process or an application can execute the timer in a slot. */
  readonly canRun: (slot: number) => boolean;
  /** Asks the attempt of a run to stop, because a newer occurrence replaces it. */
  readonly replace: (run: Run) => void;
}

/** The slots for attempts: whether one is free, those reserved for proposed starts, and tasks, which need none. */
export interface StartSlots {
  readonly tasks: TaskOffers;
  readonly waits: Waits;
  readonly hasFreeSlot: boolean;
  noteStartProposed(worker: number): void;
}

/** Nothing to do yet; something was proposed; or it was proposed, and an attempt begins with it. */
export type Taken = "nothing" | "proposed" | "started";

/** Proposes the records for due occurrences. */
export class Occurrences {
  readonly #deps: OccurrenceDeps;
  readonly #state: State;
  readonly #slots: StartSlots;
  /** 1 for timers that were due during a pause of everything. */
  readonly #wasPaused = byteColumn();
  readonly #rewinds = new WeakSet<LogRecord>();

  constructor(deps: OccurrenceDeps, slots: StartSlots) {
    this.#deps = deps;
    this.#state = deps.ledger.state;
    this.#slots = slots;
  }

  /** Notes that a pause of everything has delayed the due occurrences of a timer. It is the reason for those that are missed. */
  notePaused(slot: number): void {
    this.#wasPaused.set(slot, 1);
  }

  /** Decides about occurrences of one timer that are due at `atMs`. `taker` gets the run, if it was in a queue of `TaskOffers`. */
  take(slot: number, atMs: number, taker: TaskTaker | undefined): Taken {
    const recurrence = this.#deps.recurrences.of(this.#state, slot);
    if (hasStaleDueTime(this.#state, slot)) return this.#replaceDueTime(slot, recurrence);
    const firstMs = this.#state.timers.nextAtMs.get(slot);
    const delayMs = jitterOf(this.#state, slot, firstMs);
    // After the clock was set back, a due occurrence may have a later time. It counts as if that time had come.
    const nowMs = Math.max(atMs, firstMs + delayMs);
    const isRunnable = this.#deps.canRun(slot);
    const untilMs = isRunnable
      ? coveredUntilMs(this.#state, slot, recurrence.definition, firstMs + delayMs, nowMs) - delayMs
      : nowMs - delayMs - orphanSweepMs;
    if (untilMs >= firstMs) {
      const reason = isRunnable ? "overlap" : "orphaned";
      const timer = this.#state.timers.reference(slot);
      this.#deps.ledger.propose(passedRecord(timer, recurrence, { firstMs, untilMs, nowMs }, reason));
      return "proposed";
    }
    // No runner can execute it, and it is not old enough to be recorded as missed.
    if (!isRunnable) return "nothing";
    return this.#makeRun(slot, recurrence, { firstMs, untilMs: nowMs - delayMs, nowMs }, taker);
  }

  #replaceDueTime(slot: number, recurrence: Recurrence): Taken {
    const { anchorMs } = recurrence;
    const nextAtMs = nextOccurrence(recurrence, anchorMs) ?? 0;
    const record = [Kind.TIMER_REWOUND, this.#state.timers.reference(slot), anchorMs, nextAtMs, 0] as const;
    this.#rewinds.add(record);
    this.#deps.ledger.propose(record);
    return "proposed";
  }

  /** Whether this `TIMER_REWOUND` came from `take`, rather than from the clock monitor. */
  isOwn(record: LogRecord): boolean {
    return this.#rewinds.has(record);
  }

  /** Under `replace`, cancels the timer's waiting runs and asks the running one to stop. Returns whether there is one. */
  makeRoom(slot: number): boolean {
    let isFree = true;
    for (const run of this.#state.runs.ofSlot(slot)) {
      if (run.state === "running") {
        isFree = false;
        this.#deps.replace(run);
      } else {
        // With a callback, as the log may refuse this, and then the newer run does not exist.
        this.#deps.ledger.propose([Kind.RUN_CANCELLED, run.id, "replaced", 0], () => undefined);
      }
    }
    return isFree;
  }

  #makeRun(slot: number, recurrence: Recurrence, span: DueSpan, taker: TaskTaker | undefined): Taken {
    const { definition } = recurrence;
    const { ledger } = this.#deps;
    const timer = this.#state.timers.reference(slot);
    const plan = planMisfires(recurrence, span.firstMs, span.untilMs);
    const { missed, runAtMs } = plan;
    const nextAtMs = plan.nextAtMs === 0 && runAtMs === undefined ? restartMs(definition, span.nowMs) : plan.nextAtMs;
    const reason = this.#wasPaused.get(slot) === 0 ? "late" : "paused";
    if (reason === "paused") this.#wasPaused.set(slot, 0);
    if (missed !== undefined) {
      const { firstAtMs, lastAtMs, count } = missed;
      ledger.propose([Kind.RUN_MISSED, timer, firstAtMs, lastAtMs, count, runAtMs ?? nextAtMs, reason]);
    }
    if (runAtMs === undefined) return "proposed";
    const start = this.#startOf(slot, definition, taker);
    const worker = start === 0 ? 0 : (taker?.worker ?? 0);
    const missedCount = missed?.count ?? 0;
    const waitedFor = start === 0 && taker === undefined ? 0 : this.#slots.waits.take(slot, runAtMs);
    let record: RunDue;
    if (waitedFor !== 0)
      record = recordOf(Kind.RUN_DUE, timer, runAtMs, nextAtMs, missedCount, start, worker, waitedFor);
    else if (worker !== 0) record = recordOf(Kind.RUN_DUE, timer, runAtMs, nextAtMs, missedCount, start, worker);
    else record = recordOf(Kind.RUN_DUE, timer, runAtMs, nextAtMs, missedCount, start);
    ledger.propose(record, start === 0 ? undefined : taker?.settle);
    if (start === 0 && taker === undefined) return "proposed";
    this.#slots.noteStartProposed(taker?.worker ?? 0);
    // 0 stands for the run of the record before, which has no number yet.
    if (start === 0 && taker !== undefined) this.#slots.tasks.propose(ledger, slot, 0, 1, taker, waitedFor);
    return "started";
  }

  /** Whether attempt 1 begins with the run, see `RunDue`. A start that may count for a limit of its task has a record of its own. */
  #startOf(slot: number, definition: TimerDefinition, taker: TaskTaker | undefined): RunStart {
    const { tasks } = this.#slots;
    if (definition.overlap === "allow" || this.#state.timers.liveRuns.get(slot) === 0) {
      if (definition.target.kind !== "task") return 1;
      return taker !== undefined && !tasks.limits.isUsed ? 2 : 0;
    }
    const hasRoom = definition.overlap === "replace" && this.makeRoom(slot) && this.#slots.hasFreeSlot;
    return hasRoom && tasks.queueOf(slot) === undefined ? 1 : 0;
  }
}

// The overlap policy: how a live run of a timer affects the timer's next occurrence and other runs.

/**
 * Whether a live run delays the timer's next occurrence, due at `dueMs`. An occurrence that was due before the run
 * began does not overlap with it.
 */
export function isDelayedByRun(state: State, slot: number, definition: TimerDefinition, dueMs: number): boolean {
  const { timers } = state;
  if (timers.liveRuns.get(slot) === 0) return false;
  if (definition.overlap === "delay") return true;
  if (definition.overlap !== "allow") return dueMs < timers.lastDueAtMs.get(slot);
  return !hasOwnRoom(state, slot, definition);
}

/** Due times from `dueMs` up to this time overlap with another run and are skipped; -1 if none does. */
function coveredUntilMs(state: State, slot: number, definition: TimerDefinition, dueMs: number, nowMs: number): number {
  const { timers } = state;
  const isLive = timers.liveRuns.get(slot) > 0;
  switch (definition.overlap) {
    case "delay":
      // A one-shot that was scheduled again during its run is due once, after that run.
      return isFixedDelay(definition) || isOneShot(definition) ? -1 : busyUntilMs(state, slot, dueMs, nowMs);
    case "skip":
      return isLive ? nowMs : busyUntilMs(state, slot, dueMs, nowMs);
    case "queue":
      return isLive && timers.waitingRuns.get(slot) > 0 ? nowMs : -1;
    default:
      return -1;
  }
}

/** Occurrences that became due during a run overlap with it, even if the run has ended since. */
function busyUntilMs(state: State, slot: number, dueMs: number, nowMs: number): number {
  const { timers } = state;
  return dueMs < timers.lastDueAtMs.get(slot) ? -1 : Math.min(nowMs, timers.busyUntilMs.get(slot));
}

/** Whether other runs of the timer allow a waiting or retrying run to begin. `startingCount`: how many of them are about to begin. */
export function mayBegin(state: State, run: Run, startingCount: number): boolean {
  const { timers } = state;
  const { slot } = run;
  const definition = state.definitionOf(slot);
  if (definition.overlap === "allow") return hasOwnRoom(state, slot, definition, startingCount);
  if (startingCount > 0) return false;
  if (run.state === "retrying") return timers.runningRuns.get(slot) === 0;
  return timers.liveRuns.get(slot) === timers.waitingRuns.get(slot);
}

/** Whether the timer's own `concurrency`, under `allow`, permits one more attempt. */
export function hasOwnRoom(state: State, slot: number, definition: TimerDefinition, startingCount = 0): boolean {
  return definition.concurrency === 0 || state.timers.runningRuns.get(slot) + startingCount < definition.concurrency;
}
