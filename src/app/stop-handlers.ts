/** Drains some or all of this process's handlers while Kron keeps running. It escalates just as a shutdown does. */

import type { Runtime } from "../attach/runtime.ts";
import { abortGraceMs, hasFinished, stopAttempts } from "../attempts/attempt.ts";
import { isHandlerTarget } from "../core/model/items/definition.ts";
import type { Clock, Logger } from "../ports.ts";
import { warnOnExit } from "../system/process/exit-warning.ts";
import { pollUntil, resolvesWithin, withRealTime } from "../system/waiting.ts";

interface StopRequest {
  /** Undefined means all tasks and callbacks. */
  readonly task: string | undefined;
  readonly drainMs: number;
  readonly clock: Clock;
  readonly logger: Logger;
}

/**
 * Resolves once the handlers have stopped or been abandoned. This is usually the first step of an app's shutdown, so a
 * rejection would skip the rest.
 */
export async function stopHandlers(runtime: Runtime, request: StopRequest): Promise<void> {
  const cancelWarning = warnOnExit(request.logger, request.task === undefined ? "kron.drain()" : "task.stop()");
  await drainHandlers(runtime, request).finally(cancelWarning);
}

async function drainHandlers(runtime: Runtime, request: StopRequest): Promise<void> {
  const { task, drainMs } = request;
  const clock = withRealTime(request.clock);
  const deadlineMs = clock.monotonicMs() + drainMs;
  await resolvesWithin(clock, runtime.removeHandlers(task), Math.max(drainMs, abortGraceMs));

  const attempts = runtime.executing.filter(({ spec }) =>
    task === undefined ? isHandlerTarget(spec.target) : spec.task === task,
  );
  const waitUntilStopped = (ms: number) => pollUntil(clock, () => attempts.every(hasFinished), ms);
  if (!(await waitUntilStopped(deadlineMs - clock.monotonicMs()))) await stopAttempts(attempts, waitUntilStopped);

  await resolvesWithin(clock, runtime.whenRecorded(), abortGraceMs);
}
