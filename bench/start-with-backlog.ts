import { join } from "node:path";
import { Kron } from "kron-scheduler";
import type { Context } from "./workload.ts";

type JobOptions = (n: number) => { readonly payload?: unknown; readonly group?: string; readonly cost?: number };

/** Starts Kron with `count` waiting `work` jobs and no handler for them. */
export async function startWithBacklog({ directory }: Context, count: number, optionsOf: JobOptions): Promise<Kron> {
  const kron = new Kron({ dataDir: join(directory, "data") });
  await kron.start();
  for (let first = 0; first < count; first += 1_000) {
    const length = Math.min(1_000, count - first);
    await kron.enqueueMany(Array.from({ length }, (_, i) => ({ task: "work", ...optionsOf(first + i) })));
  }
  return kron;
}
