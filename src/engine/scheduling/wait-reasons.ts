/** Tracks what's delaying a run's first attempt. If the attempt starts late, its start record includes the reason. */

import { waitCode } from "../../core/model/run-details.ts";
import { jitterOf } from "../../core/plan/recurrence.ts";
import { byteColumn } from "../../core/state/column.ts";
import type { State } from "../../core/state/state.ts";
import { lateMsMin, type WaitReason } from "../../core/views/views.ts";
import type { TaskOffers } from "./task-router.ts";

const [slotCode, processCode, pauseCode] = [waitCode("slot"), waitCode("process"), waitCode("pause")];

/** Each timer's wait reason, for one leader's term. */
export class Waits {
  readonly #state: State;
  readonly #tasks: TaskOffers;
  readonly #canRun: (slot: number) => boolean;
  readonly #codes = byteColumn();
  /** The downtime: from the previous runtime's last write until this one first looked for due runs. */
  readonly #offFromMs: number;
  #offUntilMs: number | undefined;
  #nowMs = 0;

  constructor(state: State, tasks: TaskOffers, canRun: (slot: number) => boolean) {
    this.#state = state;
    this.#tasks = tasks;
    this.#canRun = canRun;
    this.#offFromMs = state.atMs;
  }

  /** Sets the current time for subsequent calls. Call it before any run can start. */
  setTime(nowMs: number): void {
    this.#nowMs = nowMs;
    this.#offUntilMs ??= nowMs;
  }

  /** Records why a timer is waiting, or will be once it's due. Pass undefined to reset the reason for a new timer. */
  note(slot: number, reason: Extract<WaitReason, "process" | "pause"> | undefined): void {
    this.#codes.set(slot, reason === undefined ? 0 : reason === "pause" ? pauseCode : processCode);
  }

  /** Call when a timer's due work is queued. If something has already made it late, that stays the reason. */
  noteQueued(slot: number, dueMs: number): void {
    if (this.#codes.get(slot) !== 0 && Math.max(this.#nowMs, this.#state.atMs) - dueMs >= lateMsMin) return;
    const task = this.#tasks.taskOf(slot);
    const hasProcess =
      task === undefined
        ? this.#canRun(slot)
        : this.#tasks.hasFunction(task) || this.#tasks.hasProcessFor(task, this.#state.timers.tenantOf(slot));
    this.#codes.set(slot, hasProcess ? slotCode : processCode);
  }

  /** Returns the `waitCode` for a first attempt that's starting now, or 0 if it isn't late or the reason is unknown. */
  take(slot: number, scheduledAtMs: number, isManual = false): number {
    const noted = this.#codes.get(slot);
    if (noted !== 0 && this.#state.timers.waitingRuns.get(slot) <= 1) this.#codes.set(slot, 0);
    if (this.#nowMs - scheduledAtMs < lateMsMin) return 0;
    const dueMs = scheduledAtMs + (isManual ? 0 : jitterOf(this.#state, slot, scheduledAtMs));
    if (this.#nowMs - dueMs < lateMsMin) return 0;
    const reason = noted === pauseCode ? undefined : this.#mainReason(slot, dueMs, noted);
    return reason === undefined ? noted : waitCode(reason);
  }

  /** Infers a reason from timestamps, provided that it explains at least half of the wait. */
  #mainReason(slot: number, dueMs: number, noted: number): WaitReason | undefined {
    const halfMs = (this.#nowMs - dueMs) / 2;
    if ((this.#offUntilMs ?? 0) - Math.max(dueMs, this.#offFromMs) >= halfMs) return "runtime";
    const { overlap, concurrency, target } = this.#state.definitionOf(slot);
    const waitsForOwn = overlap !== "allow" || concurrency > 0;
    if (waitsForOwn && this.#state.timers.lastFinishedAtMs.get(slot) - dueMs >= halfMs) return "run";
    const isLimited = target.kind === "task" && this.#tasks.limits.reachedAtMs(target.task) >= dueMs;
    return isLimited && noted !== processCode ? "limit" : undefined;
  }
}
