/** Handles signals of processes that run until they are stopped. */

import { constants } from "node:os";
import type { Logger } from "../../ports.ts";
import { nextTurn, systemClock } from "../system.ts";

/** The actions for each signal. */
export interface SignalActions {
  /** The first SIGTERM or SIGINT. The second one ends the process at once, with the status of a process that a signal has ended. */
  readonly stop: (signal: StopSignal) => void;
  /** Whether a further signal does not count. Default: all count. */
  readonly ignores?: (signal: StopSignal) => boolean;
  /** Called for the second one, right before the end. */
  readonly force?: (signal: StopSignal) => void;
}

/** The signals that ask a process to stop. */
export type StopSignal = "SIGTERM" | "SIGINT";

/** Listens to signals. Returns a function that ends this. */
export function listenToSignals({ stop, ignores, force }: SignalActions): () => void {
  let isStopping = false;
  const ask = (signal: StopSignal) => (): void => {
    if (isStopping) {
      if (ignores?.(signal)) return;
      force?.(signal);
      process.exit(128 + constants.signals[signal]);
    }
    isStopping = true;
    stop(signal);
  };
  const listeners: [NodeJS.Signals, () => void][] = [
    ["SIGTERM", ask("SIGTERM")],
    ["SIGINT", ask("SIGINT")],
  ];
  // First, so that it still sees listeners that are called only once.
  for (const [signal, listener] of listeners) process.prependListener(signal, listener);
  return () => {
    for (const [signal, listener] of listeners) process.off(signal, listener);
  };
}

const startEndMs = 2_000;

/**
 * Ends the process after 2 s, with its exit code, unless the result is called. For a stop during the start: that may wait for a database or
 * another process that does not answer. As no run has begun, the next start continues as after a crash.
 */
export function exitSoon(): () => void {
  return systemClock().wakeAfter(startEndMs, () => process.exit(), false);
}

/** The part of a runtime that `endBySignals` needs. */
interface Stoppable {
  runtime(): Promise<{ readonly running: number }>;
  shutdown(): Promise<void>;
}

/** Turns of the event loop until a process gets a signal that it has sent to itself. */
const turnsToSend = 5;
/** How many runtimes of this process listen to signals. The last one to close ends the process. */
let listening = 0;

/** The Next.js listeners that are held back while `listening` is above zero. */
const heldListeners = new Map<StopSignal, NodeJS.SignalsListener>();

/**
 * Next.js exits as soon as its HTTP server has closed, which would cut runs short, and it has no shutdown hook. We detach its listeners and
 * call them once every runtime has shut down. We recognize them by a debug message in their source (next/dist/server/lib/start-server.js),
 * because a standalone server doesn't set `NEXT_RUNTIME`.
 */
function holdNextListeners(): void {
  for (const signal of ["SIGTERM", "SIGINT"] as const) {
    const listener = process.listeners(signal).find((one) => String(one).includes("start-server process cleanup"));
    if (listener === undefined || heldListeners.has(signal)) continue;
    heldListeners.set(signal, listener);
    process.off(signal, listener);
  }
}

function restoreNextListeners(): void {
  for (const [signal, listener] of heldListeners) process.on(signal, listener);
  heldListeners.clear();
}

/** How many listeners the application has for a signal. Those of the package signal-exit only wait for the end of the process. */
function ownListeners(signal: StopSignal): number {
  const versions: unknown[] = [
    Reflect.get(globalThis, Symbol.for("signal-exit emitter")),
    Reflect.get(process, "__signal_exit_emitter__"),
  ];
  const waiting = versions.map((emitter) => (emitter as { readonly count?: number } | undefined)?.count ?? 0);
  return waiting.reduce((count, more) => count - more, process.listenerCount(signal) - listening);
}

/**
 * Shuts the runtime down at a signal, and then ends the process: with 0, or 1 if the shutdown failed. If the application also listens to
 * the signal, it decides when the process ends. When the shutdown has begun, `onSignal` gets a function that tells whether this is so.
 * Returns a function that waits for the end of such a shutdown, if one has begun.
 */
export function endBySignals(
  runtime: Stoppable,
  started: Promise<void>,
  logger: Logger,
  onSignal: (isLeftToOthers: () => boolean) => void,
): () => Promise<void> {
  let isStarting = true;
  let isLeftToOthers = false;
  /** The listeners of the application that stay after the first signal. */
  let staying: { readonly signal: StopSignal; readonly count: number } | undefined;
  let stopNoting = (): void => undefined;
  const stop = async (signal: StopSignal): Promise<void> => {
    isLeftToOthers = ownListeners(signal) > 0;
    queueMicrotask(() => {
      staying = { signal, count: ownListeners(signal) };
    });
    // A listener that is done sends its signal at once. A later signal is from the user.
    const noteSoon = async (): Promise<void> => {
      for (let turn = 0; turn < turnsToSend; turn += 1) await nextTurn();
      noteRemovals(signal);
    };
    process.on("removeListener", noteSoon);
    stopNoting = () => void process.off("removeListener", noteSoon);
    // Others that listen may need more time: the application, or a runtime with runs.
    const stay = isStarting && !isLeftToOthers && listening === 1 ? exitSoon() : undefined;
    const warn = ({ running }: { readonly running: number }): void => {
      if (running === 0) return;
      stay?.();
      const runs = running === 1 ? "1 run" : `${running} runs`;
      logger.warn({}, `Waiting for ${runs} to end; a second ${signal} ends the process at once`);
    };
    try {
      // The shutdown does not wait for this, as the process that runs the timers may be away.
      runtime.runtime().then(warn, () => undefined);
      const closed = runtime.shutdown();
      // Next.js doesn't close its server until we're done, so there is no point in waiting for that.
      onSignal(() => isLeftToOthers && !heldListeners.has(signal));
      await closed;
    } catch (error) {
      logger.error({ err: error }, "The runtime could not be closed properly");
      process.exitCode = 1;
    }
    const exitNext = heldListeners.get(signal);
    forget();
    // The last listener may be done just now. Its signal would then come too late to be heard.
    noteRemovals(signal);
    if (listening > 0) return;
    if (exitNext !== undefined) exitNext(signal);
    // The signal itself would not end the first process of a container.
    else if (!isLeftToOthers) process.exit();
  };
  /**
   * Whether listeners were removed since the last look. NestJS and terminus remove theirs when they are done, and send the signal again to
   * end the process.
   */
  const noteRemovals = (signal: StopSignal): boolean => {
    const count = ownListeners(signal);
    if (staying?.signal !== signal || count >= staying.count) return false;
    staying = { signal, count };
    isLeftToOthers = count > 0;
    return true;
  };
  let stopping = Promise.resolve();
  const ignore = listenToSignals({
    ignores: noteRemovals,
    stop: (signal) => {
      stopping = stop(signal);
    },
  });
  let isForgotten = false;
  const forget = (): void => {
    if (isForgotten) return;
    isForgotten = true;
    stopNoting();
    ignore();
    listening -= 1;
    if (listening === 0) restoreNextListeners();
  };
  holdNextListeners();
  listening += 1;
  // Without a runtime, signals have their default effect again.
  started.then(() => {
    isStarting = false;
  }, forget);
  return () => stopping;
}
