/** What a task's handler asks of the engine while it runs: to start its children, and how other jobs have ended. */

import type { DependencyPage, DependencyResult } from "../core/model/runs/dependency-result.ts";
import { unwritableCodes } from "../core/model/runs/ledger-save.ts";
import { heapBytesOf, maxDecodedBytes } from "../core/values/heap-bytes.ts";
import type { ContextSpec } from "../ports.ts";
import { codeOf, KronError, type KronErrorCode } from "../primitives/errors.ts";
import type { RawOptions } from "../primitives/guards.ts";
import { systemClock } from "../system/system.ts";
import { sleep } from "../system/waiting.ts";
import { withoutRetry } from "./steps/step-errors.ts";

/** An operation and its input, without the fields that identify the attempt. Each is safe to send again. */
export type EngineCall =
  | { readonly operation: "run.dependencies"; readonly offset: number; readonly name?: string }
  | {
      readonly operation: "run.invoke";
      readonly name: string;
      /** Each `task` may still be a definition. See `applyTasks`. */
      readonly jobs: readonly RawOptions[];
      readonly digest: number;
    };

/** Makes a call for an attempt, wherever the engine is. Resolves to undefined if the attempt isn't a task's. */
export type EngineCaller = (spec: ContextSpec, call: EngineCall) => Promise<unknown>;

const retryDelayMs = 250;
const outageCodes: readonly KronErrorCode[] = [
  "KRON_UNREACHABLE",
  "KRON_DISCONNECTED",
  "KRON_REQUEST_TIMEOUT",
  "KRON_NOT_LEADER",
  "KRON_OUTCOME_UNKNOWN",
  ...unwritableCodes,
];

/** A failover or a full disk shouldn't cost the job an attempt, so this keeps trying until `abortReason` returns an error. */
export async function outlastOutages<Result>(
  call: () => Promise<Result>,
  abortReason: () => Error | undefined,
): Promise<Result> {
  for (;;) {
    try {
      return await call();
    } catch (error) {
      if (!outageCodes.some((code) => code === codeOf(error))) throw error;
      if (abortReason() !== undefined) throw abortReason();
      await sleep(systemClock(), retryDelayMs);
    }
  }
}

/**
 * Reads the outcomes of a job's dependencies or, with `name`, of that call's children. They can add up to far more than
 * one message holds, so they arrive in pages. Rejects with `KRON_LIMIT_REACHED` once they're too large to hold.
 */
export async function readOutcomes(
  callEngine: (call: EngineCall) => Promise<unknown>,
  name?: string,
): Promise<DependencyResult[]> {
  const outcomes: DependencyResult[] = [];
  let bytes = 0;

  for (let offset: number | undefined = 0; offset !== undefined;) {
    const call: EngineCall = { operation: "run.dependencies", offset, ...(name !== undefined && { name }) };
    const page = (await callEngine(call)) as DependencyPage | undefined;
    for (const { index, ...outcome } of page?.items ?? []) {
      bytes += heapBytesOf(outcome);
      if (bytes > maxDecodedBytes) throw tooLargeError(name === undefined ? "dependencies" : "children");
      outcomes[index] = outcome;
    }
    offset = page?.next;
  }
  return outcomes;
}

/** Another attempt would only read the same results. */
function tooLargeError(jobs: string): Error {
  const message = `The results and errors of this job's ${jobs} can't take more than ${maxDecodedBytes / 2 ** 20} MiB of memory`;
  const hint = "Have each one store its data elsewhere and return an ID, or split them among intermediate jobs";
  return withoutRetry(new KronError("KRON_LIMIT_REACHED", message, { hint }));
}
