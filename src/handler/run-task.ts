/** Calls one handler outside of any scheduler, for an app's unit tests. */

import { defaultRetry } from "../core/model/items/retry.ts";
import { encodePayload, maxResultBytes } from "../core/model/payload.ts";
import { formatRunId, idempotencyKeyOf } from "../core/model/runs/run.ts";
import { optionError, validateOptions } from "../core/options/option-parser.ts";
import { decodeValue, encodeValue } from "../core/values/encoded-value.ts";
import { describe } from "../primitives/describe.ts";
import { omitUndefined } from "../primitives/omit-undefined.ts";
import { systemClock, toDate } from "../system/system.ts";
import { CallbackContext, type OutputSink } from "./callback-context.ts";
import { asRunContext } from "./context-proxy.ts";
import type { EngineCaller } from "./engine-calls.ts";
import type { Callback, RunContext } from "./run-context.ts";

/**
 * A handler with its schema and middleware. It omits `retry.when`, which would replace the errors that a test expects.
 */
export interface StandaloneTask {
  readonly handler: Callback;
  readonly task?: string;
  readonly queue?: string;
  readonly maxAttempts: number;
}

type Run = (payload: unknown, overrides: Partial<RunContext>) => Promise<unknown>;

/** A global symbol, because a handle may come from another copy of this package. */
const runKey = Symbol.for("kron.runTask");

const discardedOutput: OutputSink = { toDate, line: () => undefined, progress: () => undefined };

/** Makes `runTask` work for a task's handle. `current` returns the task's latest definition. */
export function makeRunnable(handle: object, current: () => StandaloneTask): void {
  const run: Run = (payload, overrides) => runOnce(current(), payload, overrides);
  Object.defineProperty(handle, runKey, { value: run, configurable: true });
}

/**
 * Implements `runTask`. The payload and result are encoded and decoded, so that a test sees the same types as
 * production.
 */
export async function runStandalone(
  target: object,
  payload: unknown,
  overrides: Partial<RunContext>,
): Promise<unknown> {
  if (typeof target === "function")
    return runOnce({ handler: target as Callback, maxAttempts: defaultRetry.maxAttempts }, payload, overrides);

  const run: Run | undefined = Object(target)[runKey];
  if (run !== undefined) return run(payload, overrides);
  throw optionError("task", `Expected a task returned by kron.task(), or a handler, got ${describe(target)}`);
}

async function runOnce(standalone: StandaloneTask, payload: unknown, overrides: Partial<RunContext>): Promise<unknown> {
  const context = createContext(standalone, payload, overrides?.jobId);
  const names = new Set(Object.keys(context).filter((name) => name !== "payload"));
  Object.assign(context, omitUndefined(validateOptions(overrides, "the context", "", names)));

  const result = await CallbackContext.callAsync(context, standalone.handler);
  return decodeValue(encodeValue(result, "result", maxResultBytes));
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
  const context = new CallbackContext(spec, clock, discardedOutput);
  CallbackContext.setEngineCaller(context, refuseChildren);
  return asRunContext(context);
}

const refuseChildren: EngineCaller = async (_, { operation }) => {
  if (operation !== "run.invoke") return undefined;

  const hint = "Replace invoke or invokeMany in its third argument, or use createTestKron() and runJobs()";
  throw optionError("invoke", "runTask() can't run a job's children", hint);
};
