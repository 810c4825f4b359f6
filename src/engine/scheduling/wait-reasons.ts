/** Tracks what's delaying a run's first attempt. If the attempt starts late, its start record includes the reason. */

import { waitCode } from "../../core/model/run-details.ts";
import { jitterOf } from "../../core/plan/recurrence.ts";
import { byteColumn } from "../../core/state/column.ts";
import type { State } from "../../core/state/state.ts";
import { minLateMs, type WaitReason } from "../../core/views/views.ts";
import type { TaskRouter } from "./task-router.ts";

const [slotCode, processCode, pauseCode] = [waitCode("slot"), waitCode("process"), waitCode("pause")];

/** Each timer's wait reason, for one leader's term. */
export class WaitReasons {
  readonly #state: State;
  readonly #tasks: TaskRouter;
  readonly #canRun: (timerIndex: number) => boolean;
  readonly #codes = byteColumn();
  /** The downtime: from the previous runtime's last write until this one first looked for due runs. */
  readonly #downFromMs: number;
  #downUntilMs: number | undefined;
  #nowMs = 0;

  constructor(state: State, tasks: TaskRouter, canRun: (timerIndex: number) => boolean) {
    this.#state = state;
    this.#tasks = tasks;
    this.#canRun = canRun;
    this.#downFromMs = state.atMs;
  }

  /** Sets the current time for subsequent calls. Call it before any run can start. */
  setTime(nowMs: number): void {
    this.#nowMs = nowMs;
    this.#downUntilMs ??= nowMs;
  }

  /** Records why a timer is waiting, or will be once it's due. Pass undefined to reset the reason for a new timer. */
  record(timerIndex: number, reason: Extract<WaitReason, "process" | "pause"> | undefined): void {
    this.#codes.set(timerIndex, reason === undefined ? 0 : reason === "pause" ? pauseCode : processCode);
  }

  /** Call when a timer's due work is queued. If something has already made it late, that stays the reason. */
  onQueued(timerIndex: number, dueMs: number): void {
    if (this.#codes.get(timerIndex) !== 0 && Math.max(this.#nowMs, this.#state.atMs) - dueMs >= minLateMs) return;
    const task = this.#tasks.taskOf(timerIndex);
    const hasProcess =
      task === undefined
        ? this.#canRun(timerIndex)
        : this.#tasks.hasHandler(task) || this.#tasks.hasProcessFor(task, this.#state.timers.tenantOf(timerIndex));
    this.#codes.set(timerIndex, hasProcess ? slotCode : processCode);
  }

  /** Returns the `waitCode` for a first attempt that's starting now, or 0 if it isn't late or the reason is unknown. */
  take(timerIndex: number, scheduledAtMs: number, isManual = false): number {
    const recorded = this.#codes.get(timerIndex);
    if (recorded !== 0 && this.#state.timers.waitingRuns.get(timerIndex) <= 1) this.#codes.set(timerIndex, 0);
    if (this.#nowMs - scheduledAtMs < minLateMs) return 0;
    const dueMs = scheduledAtMs + (isManual ? 0 : jitterOf(this.#state, timerIndex, scheduledAtMs));
    if (this.#nowMs - dueMs < minLateMs) return 0;
    const reason = recorded === pauseCode ? undefined : this.#mainReason(timerIndex, dueMs, recorded);
    return reason === undefined ? recorded : waitCode(reason);
  }

  /** Infers a reason from timestamps, provided that it explains at least half of the wait. */
  #mainReason(timerIndex: number, dueMs: number, recorded: number): WaitReason | undefined {
    const halfMs = (this.#nowMs - dueMs) / 2;
    if ((this.#downUntilMs ?? 0) - Math.max(dueMs, this.#downFromMs) >= halfMs) return "runtime";
    const { overlap, concurrency, target } = this.#state.definitionOf(timerIndex);
    const waitsForEarlierRuns = overlap !== "allow" || concurrency > 0;
    if (waitsForEarlierRuns && this.#state.timers.lastFinishedAtMs.get(timerIndex) - dueMs >= halfMs) return "run";
    const isLimited = target.kind === "task" && this.#tasks.limits.reachedAtMs(target.task) >= dueMs;
    return isLimited && recorded !== processCode ? "limit" : undefined;
  }
}
