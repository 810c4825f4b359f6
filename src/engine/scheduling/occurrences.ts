/** Decides what happens to due occurrences: each becomes a run, or is recorded as missed or skipped. */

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

/** How long an orphaned timer's due occurrence waits for a callback before it's recorded as missed. */
export const orphanSweepMs = 60_000;

/** The dependencies of `Occurrences`. */
export interface OccurrenceDeps {
  readonly ledger: Ledger;
  readonly recurrences: Recurrences;
  /** Whether this process or an attached app can execute the timer. */
  readonly canRun: (slot: number) => boolean;
  /** Aborts a run's attempt because a newer occurrence is replacing it. */
  readonly replace: (run: Run) => void;
}

/** The part of the scheduler that `Occurrences` uses to check for and reserve slots, and to route tasks. */
export interface StartSlots {
  readonly tasks: TaskOffers;
  readonly waits: Waits;
  readonly hasFreeSlot: boolean;
  noteStartProposed(worker: number): void;
}

/** What `take` did: nothing yet, proposed a record, or proposed a record that also starts an attempt. */
export type Taken = "nothing" | "proposed" | "started";

/** Proposes the records for due occurrences. */
export class Occurrences {
  readonly #deps: OccurrenceDeps;
  readonly #state: State;
  readonly #slots: StartSlots;
  /** 1 for each timer that was due during a `pauseAll`. */
  readonly #wasPaused = byteColumn();
  readonly #rewinds = new WeakSet<LogRecord>();

  constructor(deps: OccurrenceDeps, slots: StartSlots) {
    this.#deps = deps;
    this.#state = deps.ledger.state;
    this.#slots = slots;
  }

  /** Records that `pauseAll` delayed a timer's due occurrences, so that any misfires are attributed to the pause. */
  notePaused(slot: number): void {
    this.#wasPaused.set(slot, 1);
  }

  /** Handles a timer's occurrences that are due at `atMs`. If the timer came from a `TaskOffers` queue, `taker` gets the run. */
  take(slot: number, atMs: number, taker: TaskTaker | undefined): Taken {
    const recurrence = this.#deps.recurrences.of(this.#state, slot);
    if (hasStaleDueTime(this.#state, slot)) return this.#replaceDueTime(slot, recurrence);
    const firstMs = this.#state.timers.nextAtMs.get(slot);
    const delayMs = jitterOf(this.#state, slot, firstMs);
    // After the clock is set back, a due occurrence may appear to be in the future. Treat it as if its time had come.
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
    // No runner can execute it, and it isn't old enough to record as missed.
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

  /** For `overlap: "replace"`, cancels the timer's pending runs and aborts its running one. Returns true if none was running. */
  makeRoom(slot: number): boolean {
    let isFree = true;
    for (const run of this.#state.runs.ofSlot(slot)) {
      if (run.state === "running") {
        isFree = false;
        this.#deps.replace(run);
      } else {
        // Pass a callback so that this isn't retried. If the log rejects it, the newer run doesn't exist either.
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
    // Run 0 refers to the run created by the preceding record, which has no number yet.
    if (start === 0 && taker !== undefined) this.#slots.tasks.propose(ledger, slot, 0, 1, taker, waitedFor);
    return "started";
  }

  /** Decides whether attempt 1 starts in the same record (see `RunDue`). A start that may count toward a task limit gets its own record. */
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

// The overlap policy: how an unfinished run affects its timer's next occurrence and other runs.

/**
 * Whether an unfinished run delays the timer's next occurrence, due at `dueMs`. An occurrence that was due before the run started doesn't
 * count as overlapping it.
 */
export function isDelayedByRun(state: State, slot: number, definition: TimerDefinition, dueMs: number): boolean {
  const { timers } = state;
  if (timers.liveRuns.get(slot) === 0) return false;
  if (definition.overlap === "delay") return true;
  if (definition.overlap !== "allow") return dueMs < timers.lastDueAtMs.get(slot);
  return !hasOwnRoom(state, slot, definition);
}

/** Returns the time up to which occurrences from `dueMs` on overlap another run and are skipped, or -1 if none does. */
function coveredUntilMs(state: State, slot: number, definition: TimerDefinition, dueMs: number, nowMs: number): number {
  const { timers } = state;
  const isLive = timers.liveRuns.get(slot) > 0;
  switch (definition.overlap) {
    case "delay":
      // A one-time timer that was rescheduled during its run is due once, after that run.
      return isFixedDelay(definition) || isOneShot(definition) ? -1 : busyUntilMs(state, slot, dueMs, nowMs);
    case "skip":
      return isLive ? nowMs : busyUntilMs(state, slot, dueMs, nowMs);
    case "queue":
      return isLive && timers.waitingRuns.get(slot) > 0 ? nowMs : -1;
    default:
      return -1;
  }
}

/** Occurrences that fell due during a run overlap it, even if the run has since finished. */
function busyUntilMs(state: State, slot: number, dueMs: number, nowMs: number): number {
  const { timers } = state;
  return dueMs < timers.lastDueAtMs.get(slot) ? -1 : Math.min(nowMs, timers.busyUntilMs.get(slot));
}

/** Whether the timer's other runs allow a waiting or retrying run to start. `startingCount` is how many of them are about to start. */
export function mayBegin(state: State, run: Run, startingCount: number): boolean {
  const { timers } = state;
  const { slot } = run;
  const definition = state.definitionOf(slot);
  if (definition.overlap === "allow") return hasOwnRoom(state, slot, definition, startingCount);
  if (startingCount > 0) return false;
  if (run.state === "retrying") return timers.runningRuns.get(slot) === 0;
  return timers.liveRuns.get(slot) === timers.waitingRuns.get(slot);
}

/** For `overlap: "allow"`, whether the timer's own `concurrency` permits another attempt. */
export function hasOwnRoom(state: State, slot: number, definition: TimerDefinition, startingCount = 0): boolean {
  return definition.concurrency === 0 || state.timers.runningRuns.get(slot) + startingCount < definition.concurrency;
}
