/**
 * Loads a job's dependencies for its handler. Their results can add up to far more than one message holds, so they
 * arrive in pages.
 */

import type { DependencyPage, DependencyResult } from "../core/model/runs/dependency-result.ts";
import type { ContextSpec } from "../ports.ts";
import { codeOf, type KronErrorCode } from "../primitives/errors.ts";
import { systemClock } from "../system/system.ts";
import { sleep } from "../system/waiting.ts";

/** Fetches one page from the engine, wherever that is. */
export type DependencyReader = (spec: ContextSpec, offset: number) => Promise<DependencyPage>;

const retryDelayMs = 250;
const outageCodes: readonly KronErrorCode[] = [
  "KRON_UNREACHABLE",
  "KRON_DISCONNECTED",
  "KRON_REQUEST_TIMEOUT",
  "KRON_NOT_LEADER",
];

/**
 * Reads every page. A failover shouldn't cost the job an attempt, so this keeps trying until `abortReason` returns an
 * error.
 */
export async function readDependencies(
  readPage: (offset: number) => Promise<DependencyPage>,
  abortReason: () => Error | undefined,
): Promise<DependencyResult[]> {
  const results: DependencyResult[] = [];

  for (let offset: number | undefined = 0; offset !== undefined; ) {
    try {
      const page: DependencyPage = await readPage(offset);
      for (const { index, ...result } of page.items) results[index] = result;
      offset = page.next;
    } catch (error) {
      if (!outageCodes.some((code) => code === codeOf(error))) throw error;
      if (abortReason() !== undefined) throw abortReason();
      await sleep(systemClock(), retryDelayMs);
    }
  }
  return results;
}
