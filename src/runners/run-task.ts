/** Calls one handler outside of any scheduler, for an app's unit tests. */

import { encodePayload, maxResultBytes } from "../core/model/payload.ts";
import { formatRunId, idempotencyKeyOf } from "../core/model/runs/run.ts";
import { defaultRetry } from "../core/model/timers/retry.ts";
import { optionError, validateOptions } from "../core/options/option-parser.ts";
import { decodeValue, encodeValue } from "../core/values/encoded-value.ts";
import { describe } from "../primitives/describe.ts";
import { omitUndefined } from "../primitives/omit-undefined.ts";
import { systemClock, toDate } from "../system/system.ts";
import { asRunContext, type Callback, CallbackContext, type OutputSink, type RunContext } from "./callback-context.ts";

/**
 * A handler with its schema and middleware. It omits `retry.when`, which would replace the errors that a test expects.
 */
export interface StandaloneTask {
  readonly handler: Callback;
  readonly task?: string;
  readonly queue?: string;
  readonly maxAttempts: number;
}

/** The task behind each handle that `kron.task` has returned. */
export const standaloneTasks = new WeakMap<object, StandaloneTask>();

const discardedOutput: OutputSink = { toDate, line: () => undefined, progress: () => undefined };

/**
 * Implements `runTask`. The payload and result are encoded and decoded, so that a test sees the same types as
 * production.
 */
export async function runStandalone(
  target: object,
  payload: unknown,
  overrides: Partial<RunContext>,
): Promise<unknown> {
  const standalone: StandaloneTask | undefined =
    typeof target === "function"
      ? { handler: target as Callback, maxAttempts: defaultRetry.maxAttempts }
      : standaloneTasks.get(target);
  if (standalone === undefined) {
    throw optionError("task", `Expected a task returned by kron.task(), or a handler, got ${describe(target)}`);
  }

  const context = createContext(standalone, payload, overrides?.jobId);
  const names = new Set(Object.keys(context).filter((name) => name !== "payload"));
  Object.assign(context, omitUndefined(validateOptions(overrides, "the context", "", names)));

  return decodeValue(encodeValue(await standalone.handler(context), "result", maxResultBytes));
}

let runCount = 0;

function createContext({ task, queue, maxAttempts }: StandaloneTask, payload: unknown, jobId?: string): RunContext {
  const clock = systemClock();
  const nowMs = clock.nowMs();
  const run = ++runCount;
  const timerId = jobId ?? `${task ?? "job"}:${run}`;

  const spec = {
    timerId,
    jobId: timerId,
    task,
    queue,
    runId: formatRunId(run),
    attempt: 1,
    maxAttempts,
    isManual: false,
    scheduledAtMs: nowMs,
    dueAtMs: nowMs,
    startedAtMs: nowMs,
    missedCount: 0,
    payload: encodePayload(payload),
    idempotencyKey: idempotencyKeyOf({ timerId, keyRun: run, scheduledAtMs: nowMs }),
    fencingToken: run,
  };
  return asRunContext(new CallbackContext(spec, clock, discardedOutput));
}
