/** Lets a thread notice that the main thread's event loop is blocked, through a counter in shared memory. */

import { systemClock } from "../system/system.ts";
import { sleep } from "../system/waiting.ts";
import type { BoardOwner, SharedBoard } from "./attempt-board.ts";

export const tickMs = 1_000;
/** The event loop counts as blocked when it has missed this many ticks in a row. */
export const minMissedTicks = 2;

/**
 * Increments `ticks` every second for as long as this thread's event loop is running, until `stop` is called. It
 * skips a tick, as if it were blocked, while `isCutOff` returns true.
 */
export function startTicking(isCutOff?: () => boolean): { readonly ticks: Int32Array; readonly stop: () => void } {
  const ticks = new Int32Array(new SharedArrayBuffer(Int32Array.BYTES_PER_ELEMENT));
  let cancel = (): void => undefined;
  const tick = (): void => {
    if (isCutOff?.() !== true) Atomics.add(ticks, 0, 1);
    cancel = systemClock().wakeAfter(tickMs, tick, false);
  };
  tick();
  return { ticks, stop: () => cancel() };
}

/** An app whose engine thread heartbeats for it. */
export interface TickingApp {
  readonly id: string;
  readonly ticks: Int32Array;
  readonly board: SharedBoard;
}

/** Has this process's engine thread keep the app's lease alive. Returns a function that stops the heartbeat. */
export function startEngineHeartbeat(
  { id, board }: BoardOwner,
  setHeartbeat: (app?: TickingApp) => Promise<void>,
): () => void {
  const { ticks, stop } = startTicking();

  // These only reject once the engine has stopped.
  setHeartbeat({ id, ticks, board: board.shared }).catch(() => undefined);
  return () => {
    stop();
    setHeartbeat().catch(() => undefined);
  };
}

/** In another thread: calls `onCheck` every second with whether `ticks` has stalled, until `signal` is aborted. */
export async function watchTicks(
  ticks: Int32Array,
  signal: AbortSignal,
  onCheck: (isBlocked: boolean) => Promise<void> | void,
): Promise<void> {
  let lastTick = 0;
  let missedTicks = 0;
  for (; !signal.aborted; await sleep(systemClock(), tickMs, signal)) {
    const tick = Atomics.load(ticks, 0);
    missedTicks = tick === lastTick ? missedTicks + 1 : 0;
    lastTick = tick;
    await onCheck(missedTicks >= minMissedTicks);
  }
}
