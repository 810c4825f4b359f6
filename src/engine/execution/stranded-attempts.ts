/**
 * Finds the attempts that a drain would wait for in vain. An attempt is stranded if its process has stopped taking that
 * work, and its handler is waiting in `finished()` for something that can't start. Interrupting it right away costs it
 * nothing, unless it's at-most-once, so those keep the whole drain timeout.
 */

import { maxInterruptionsOf } from "../../core/model/items/retry.ts";
import { parseRunId, type Run } from "../../core/model/runs/run.ts";
import { defaultDrainMs } from "../../core/options/option-parser.ts";
import type { State } from "../../core/state/state.ts";
import { runStatusOf, statusOf } from "../../core/views/item-status.ts";
import type { Runner } from "../../ports.ts";
import type { Apps } from "../apps/apps.ts";
import type { QueueRegistry } from "../queue-registry.ts";
import type { Scheduler } from "../scheduling/scheduler.ts";
import type { Slot } from "../scheduling/slot.ts";

export interface StrandedAttemptsEngine {
  readonly state: State;
  readonly scheduler: Scheduler;
  readonly apps: Apps;
  readonly queues: QueueRegistry;
  readonly isInService: boolean;
  readonly isWindingDown: boolean;
  canRun(itemIndex: number): boolean;
}

/** Watches the waiting handlers in processes that are draining. */
export class StrandedAttempts {
  readonly #engine: StrandedAttemptsEngine;
  readonly #runner: Runner;
  /** Empty except during a drain, so `take` is normally free. */
  readonly #watched = new Set<Slot>();

  constructor(engine: StrandedAttemptsEngine, runner: Runner) {
    this.#engine = engine;
    this.#runner = runner;
  }

  /** Call when a process may have stopped taking some of its work. */
  watchAll(): void {
    this.#watched.clear();
    for (const slot of this.#engine.scheduler.slots.awaiting) this.watch(slot);
  }

  /** Call when the slot's handler starts waiting. */
  watch(slot: Slot | undefined): void {
    if (slot?.run !== undefined && this.canStopEarly(slot.run)) this.#watched.add(slot);
  }

  /** Whether a drain is waiting for the run's attempt, and the run would survive an interruption. */
  canStopEarly(run: Run): boolean {
    return this.#isDraining(run) && maxInterruptionsOf(this.#engine.state.definitionOf(run.itemIndex).retry) > 0;
  }

  /** Returns the runs whose attempts have become stranded. */
  take(nowMs: number): Run[] {
    const stranded: Run[] = [];
    for (const slot of this.#watched) {
      const { run, awaitedId } = slot;
      const isWaiting = run !== undefined && awaitedId !== undefined && this.#engine.scheduler.slots.of(run) === slot;
      if (isWaiting && this.#canProgress(awaitedId, nowMs)) continue;

      this.#watched.delete(slot);
      if (isWaiting) stranded.push(run);
    }
    return stranded;
  }

  #isDraining(run: Run): boolean {
    const { apps, scheduler, isWindingDown } = this.#engine;
    const task = scheduler.router.taskOf(run.itemIndex);
    if (!apps.leases.has(run)) {
      const hasHandler = task === undefined ? this.#runner.canRun(run.itemIndex) : this.#runner.tasks?.includes(task);
      return isWindingDown || !hasHandler;
    }

    const app = apps.leases.executorOf(run);
    if (app === undefined) return false;
    if (app.state === "draining" || (app.isOwn && isWindingDown)) return true;

    const hasHandler =
      task === undefined ? apps.registry.groupOf(run.itemIndex)?.apps.includes(app) : app.tasks.has(task);
    return app.state === "ready" && !hasHandler;
  }

  #canProgress(id: string, nowMs: number): boolean {
    const { state: engineState } = this.#engine;
    const run = engineState.runs.get(parseRunId(id) ?? 0);
    const itemIndex = run?.itemIndex ?? engineState.items.indexOf(id);
    if (itemIndex === undefined) return true;

    const { state, atMs } = run === undefined ? statusOf(engineState, itemIndex, nowMs) : runStatusOf(run, nowMs);
    const isPending = ["waiting", "retrying", "scheduled", "blocked", "paused"].includes(state);
    // `finished()` doesn't wait for a recurring timer's next occurrence.
    const isIdleItem =
      state !== "waiting" && !engineState.isJob(itemIndex) && engineState.items.liveRuns.get(itemIndex) === 0;
    if (!isPending || isIdleItem) return true;

    return state !== "paused" && state !== "blocked" && atMs < nowMs + defaultDrainMs && this.#canStart(itemIndex);
  }

  #canStart(itemIndex: number): boolean {
    const { state, scheduler, queues, isInService } = this.#engine;
    if (!isInService) return false;

    const task = scheduler.router.taskOf(itemIndex);
    if (task === undefined) return this.#engine.canRun(itemIndex);

    const tenant = state.items.tenantOf(itemIndex);
    return scheduler.router.hasProcessFor(task, tenant) && !scheduler.router.isPaused(queues.of(task, tenant), tenant);
  }
}
