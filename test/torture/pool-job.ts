/** The module that `pool-jobs.ts` runs. */

import { appendFileSync } from "node:fs";
import type { RunContext } from "../../src/index.ts";

export interface PoolPayload {
  readonly ledger: string;
  /** Whether its first attempt stops its thread. */
  readonly crashes: boolean;
}

export default function run({ jobId, attempt, payload }: RunContext<PoolPayload>): string {
  appendFileSync(payload.ledger, `started ${jobId} ${attempt}\n`);
  if (payload.crashes && attempt === 1) process.exit(1);
  return jobId;
}
