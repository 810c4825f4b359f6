/**
 * Decides what becomes of a one-time timer that hasn't started when the workers stop declaring it.
 *
 * One that's already due is **released**: it's no longer tied to the code, and runs. An app that declares its future
 * reminders at boot leaves out exactly those that came due while it was down.
 *
 * Any other is **dropped**, as a deleted line should be. The log remembers that, because after a later restart it would
 * look like the first kind. Health reports it, and declaring it again undoes it.
 */

import {
  droppedOffset,
  inCodeOffset,
  isDropped,
  isInCode,
  storedDeclaredTimeOf,
} from "../../core/apply/items/define-item.ts";
import { keyOf } from "../../core/health/assess.ts";
import { splitScopedId } from "../../core/model/ids.ts";
import { Kind } from "../../core/model/record.ts";
import { hasExternalTarget } from "../../core/state/items/definition-table.ts";
import type { State } from "../../core/state/state.ts";
import type { AdmissionQueue } from "../../primitives/admission-queue.ts";
import type { LogWriter } from "../log-writer.ts";
import type { Scheduler } from "../scheduling/scheduler.ts";
import type { DeclaredTimers } from "./declared-timers.ts";

export interface DroppedTimersDeps {
  readonly state: State;
  readonly logWriter: LogWriter;
  readonly admission: AdmissionQueue;
  readonly scheduler: Scheduler;
  readonly declaredTimers: DeclaredTimers;
}

/** What each verdict adds to a timer's `declaredTime`. */
const offsets = { released: 0, declared: inCodeOffset, dropped: inCodeOffset + droppedOffset } as const;

/** Keeps the log's verdicts up to date, for one leader's term. */
export class DroppedTimers {
  readonly #engine: DroppedTimersDeps;
  /** The latest `DeclaredTimers.workersVersion` that we've seen, and when. */
  #workers = { version: -1, sinceMs: 0 };
  #needsReview = false;
  #proposedCount = 0;

  constructor(engine: DroppedTimersDeps) {
    this.#engine = engine;
  }

  /** Call if the data is a copy, which mustn't run the original's command or request unless its own code declares it. */
  dropExternal(): void {
    const { state } = this.#engine;
    for (const itemIndex of this.#pendingTimers())
      if (hasExternalTarget(state.definitionOf(itemIndex))) this.#record(itemIndex, "dropped");
  }

  /** Reviews the timers if the workers have changed. Call it only once they have made their declarations. */
  pump(nowMs: number): void {
    const { declaredTimers } = this.#engine;
    if (declaredTimers.workersVersion !== this.#workers.version) {
      this.#workers = { version: declaredTimers.workersVersion, sinceMs: nowMs };
      this.#needsReview = true;
    }
    if (!this.#needsReview || this.#proposedCount > 0) return;

    this.#needsReview = false;
    if (declaredTimers.hasWorker) this.#review();
  }

  #review(): void {
    const { state, admission, declaredTimers } = this.#engine;
    const undecided: number[] = [];
    for (const itemIndex of this.#pendingTimers()) {
      const id = state.items.ids.read(itemIndex);
      const isDeclared = declaredTimers.isDeclaredAnywhere(id);
      if (isDeclared !== isDropped(state, itemIndex)) continue;

      // A change in flight may take the timer over, and our record would then undo that.
      if (admission.lastTicketOf(id) !== undefined) this.#needsReview = true;
      else if (isDeclared) this.#record(itemIndex, "declared");
      else undecided.push(itemIndex);
    }

    // A leader that recorded no drops only reported the first few, so any of the others may be as old.
    const mayBeOld = undecided.some((itemIndex) => this.#hasIssue(itemIndex));
    for (const itemIndex of undecided) {
      const isDue = state.items.nextAtMs.get(itemIndex) <= this.#workers.sinceMs;
      if (isDue && !mayBeOld) this.#record(itemIndex, "released");
      else if (!this.#isOnlyScript(itemIndex)) this.#record(itemIndex, "dropped");
    }
  }

  /** The one-time timers in the code that haven't started. A callback's can't run without its code, so it needs no verdict. */
  *#pendingTimers(): Generator<number> {
    const { state } = this.#engine;
    for (let itemIndex = 0; itemIndex < state.items.indexCount; itemIndex++) {
      if (!isInCode(state, itemIndex) || !state.isJob(itemIndex) || state.items.nextAtMs.get(itemIndex) === 0) continue;
      if (state.definitionOf(itemIndex).target.kind !== "callback") yield itemIndex;
    }
  }

  #hasIssue(itemIndex: number): boolean {
    const { items, alerts } = this.#engine.state;
    const { tenant, name: timerId } = splitScopedId(items.ids.read(itemIndex));
    return alerts.issues.has(keyOf({ kind: "undeclared", tenant, timerId }));
  }

  /** A script that can't even run the timer says nothing about the app's code. */
  #isOnlyScript(itemIndex: number): boolean {
    const { state, scheduler, declaredTimers } = this.#engine;
    const task = declaredTimers.mayBeScript ? scheduler.router.taskOf(itemIndex) : undefined;
    return task !== undefined && !scheduler.router.hasProcessFor(task, state.items.tenantOf(itemIndex));
  }

  #record(itemIndex: number, verdict: keyof typeof offsets): void {
    const { state, logWriter } = this.#engine;
    const time = offsets[verdict] + storedDeclaredTimeOf(state, itemIndex);

    this.#proposedCount += 1;
    logWriter.propose([Kind.TIMER_DECLARED, state.items.reference(itemIndex), time], () => {
      this.#proposedCount -= 1;
      // The record may not have been written, or a worker may have declared the timer in the meantime.
      this.#needsReview = true;
    });
  }
}
