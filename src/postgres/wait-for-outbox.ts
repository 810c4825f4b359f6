/** A job in the outbox has been acknowledged, but a copy of the log only has it once a leader has taken it in. */

import type { Clock } from "../ports.ts";
import { sleep } from "../system/waiting.ts";
import { isMissingTable } from "./error-kinds.ts";
import { throwStoreError } from "./store-error.ts";
import type { LogTable } from "./tables/log-table.ts";
import { countWaitingJobs, findWaitingIds } from "./tables/outbox-table.ts";

const pollMs = 100;
/** A leader that takes no row for this long has a full backlog, or has died. */
const maxStallMs = 15_000;

/**
 * Waits for the rows that have been committed by now, for as long as a leader keeps taking them. Resolves to how many of
 * their jobs are left. Rejects with `KRON_STORE_FAILED`.
 */
export async function waitForOutbox(table: LogTable, clock: Clock): Promise<number> {
  const { database, schema } = table;
  const onError = (error: unknown): undefined => (isMissingTable(error) ? undefined : throwStoreError(error));

  const initial = await findWaitingIds(database, schema).catch(onError);
  if (initial === undefined) return 0;

  let { firstId } = initial;
  let deadlineMs = clock.monotonicMs() + maxStallMs;
  while (clock.monotonicMs() < deadlineMs && (await table.head()).hasLeader) {
    await sleep(clock, pollMs);
    const waiting = await findWaitingIds(database, schema).catch(onError);
    if (waiting === undefined || waiting.firstId > initial.lastId) return 0;

    if (waiting.firstId > firstId) deadlineMs = clock.monotonicMs() + maxStallMs;
    firstId = waiting.firstId;
  }
  return countWaitingJobs(database, schema, initial.lastId).catch(throwStoreError);
}
