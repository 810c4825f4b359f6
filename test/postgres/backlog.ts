/** A backlog that's large enough for a store to keep a standby. */

import { equal } from "uvu/assert";
import { quiet } from "../../scripts/harness/quiet.ts";
import { Kron, type KronOptions } from "../support/shipped.ts";

const ids = Array.from({ length: 36 }, (_, index) => `backlog-${index}`);
const payloadOf = (id: string): string => "".padEnd(500_000, id);

/** Leaves 17 MiB of jobs in the store, under a tenant of their own. They aren't due for a year. */
export async function addBacklog(options: KronOptions): Promise<void> {
  const kron = new Kron({ ...options, logger: quiet });
  await kron.start();
  for (const id of ids) await kron.tenant("backlog").enqueue("parked", payloadOf(id), { id, after: "365d" });
  await kron.checkpoint();
  await kron.shutdown();
}

/** Asserts that a new process finds every payload intact. */
export async function checkBacklog(options: KronOptions): Promise<void> {
  const kron = new Kron({ ...options, logger: quiet });
  await kron.start();
  const damaged: string[] = [];
  for (const id of ids) if ((await kron.tenant("backlog").jobs.get(id))?.payload !== payloadOf(id)) damaged.push(id);
  await kron.shutdown();
  equal(damaged, [], `The backlog has lost ${damaged.join(", ")}`);
}

/** Runs the backlog now, and asserts that each job got its payload. Resolves to how many attempts each one took. */
export async function runBacklog(kron: Kron): Promise<unknown[]> {
  const { jobs } = kron.tenant("backlog");
  kron.task("parked", ({ payload, jobId, attempt }) => payload === payloadOf(jobId) && attempt);
  for (const id of ids) await jobs.promote(id);

  const attempts = await Promise.all(ids.map(async (id) => (await jobs.finished(id)).result));
  equal(
    ids.filter((_, at) => !attempts[at]),
    [],
  );
  return attempts;
}

/** Whether a log message says that its process has caught up as the standby. */
export function isStandbyMessage(message: string): boolean {
  return message.includes("is the standby");
}
