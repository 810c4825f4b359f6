/** What delays the first attempt of a run. The record that begins the attempt has the reason, if the attempt is late. */

import { waitCode } from "../../core/model/run-details.ts";
import { jitterOf } from "../../core/plan/recurrence.ts";
import { byteColumn } from "../../core/state/column.ts";
import type { State } from "../../core/state/state.ts";
import { lateMsMin, type WaitReason } from "../../core/views/views.ts";
import type { TaskOffers } from "./task-router.ts";

const [slotCode, processCode, pauseCode] = [waitCode("slot"), waitCode("process"), waitCode("pause")];

/** The reasons by timer, as long as one engine leads. */
export class Waits {
  readonly #state: State;
  readonly #tasks: TaskOffers;
  readonly #canRun: (slot: number) => boolean;
  readonly #codes = byteColumn();
  /** The last time at which the runtime before has written, and when this one first looked for due runs. */
  readonly #offFromMs: number;
  #offUntilMs: number | undefined;
  #nowMs = 0;

  constructor(state: State, tasks: TaskOffers, canRun: (slot: number) => boolean) {
    this.#state = state;
    this.#tasks = tasks;
    this.#canRun = canRun;
    this.#offFromMs = state.atMs;
  }

  /** Sets the time for the following calls. Call it before runs may begin. */
  setTime(nowMs: number): void {
    this.#nowMs = nowMs;
    this.#offUntilMs ??= nowMs;
  }

  /** Notes why the timer in a slot waits, or will wait when it is due. Undefined: it is a new timer. */
  note(slot: number, reason: Extract<WaitReason, "process" | "pause"> | undefined): void {
    this.#codes.set(slot, reason === undefined ? 0 : reason === "pause" ? pauseCode : processCode);
  }

  /** Notes that due work of a timer is put into a queue. What has made it late before stays the reason. */
  noteQueued(slot: number, dueMs: number): void {
    if (this.#codes.get(slot) !== 0 && Math.max(this.#nowMs, this.#state.atMs) - dueMs >= lateMsMin) return;
    const task = this.#tasks.taskOf(slot);
    const hasProcess =
      task === undefined
        ? this.#canRun(slot)
        : this.#tasks.hasFunction(task) || this.#tasks.hasProcessFor(task, this.#state.timers.tenantOf(slot));
    this.#codes.set(slot, hasProcess ? slotCode : processCode);
  }

  /** The `waitCode` for a first attempt that begins now; 0 if it is not late, or the reason is not known. */
  take(slot: number, scheduledAtMs: number, isManual = false): number {
    const noted = this.#codes.get(slot);
    if (noted !== 0 && this.#state.timers.waitingRuns.get(slot) <= 1) this.#codes.set(slot, 0);
    if (this.#nowMs - scheduledAtMs < lateMsMin) return 0;
    const dueMs = scheduledAtMs + (isManual ? 0 : jitterOf(this.#state, slot, scheduledAtMs));
    if (this.#nowMs - dueMs < lateMsMin) return 0;
    const reason = noted === pauseCode ? undefined : this.#mainReason(slot, dueMs, noted);
    return reason === undefined ? noted : waitCode(reason);
  }

  /** A reason that follows from times, if it explains at least half of the wait. */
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
