import type { InputOf } from "../contract/operations.ts";
import { toPlainJob } from "../contract/params.ts";
import { BatchSize } from "../core/options/batch-size.ts";
import type { FindTask } from "../core/options/derived-options.ts";
import type { EngineCall } from "../handler/engine-calls.ts";
import { applyTasks } from "../handler/steps/children/child-tasks.ts";
import type { ContextSpec } from "../ports.ts";

/** Returns the input of a handler's call to the engine, for a `Kron` or a `Worker` to send. Rejects like `enqueueMany`. */
export async function toEngineRequest(
  { runId, fencingToken, span }: ContextSpec,
  call: EngineCall,
  findTask: FindTask,
): Promise<InputOf<EngineCall["operation"]>> {
  if (call.operation === "run.dependencies") return { runId, fencingToken, offset: call.offset, name: call.name };

  const { name, digest } = call;
  const size = new BatchSize();
  const jobs = (await applyTasks(call.jobs, findTask)).map((job) => toPlainJob(job, size));
  // A call from a module arrives outside the attempt's async context, so the active span could be any other's.
  return { runId, fencingToken, name, jobs, digest, traceparent: span?.traceparent };
}
