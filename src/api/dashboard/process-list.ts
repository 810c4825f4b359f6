/** Implements `process.list`. */

import type { InputOf } from "../../contract/operations.ts";
import type { ProcessList } from "../../contract/results/dashboard-views.ts";
import { decodeTenant, encodeTenant } from "../../core/model/ids.ts";
import { queueKey } from "../../core/policy/queue.ts";
import { listQueues } from "../queues/queue-handlers.ts";
import { type DashboardContext, isLive, listProcesses } from "../shared/processes.ts";
import { findUnservedQueues } from "../shared/unserved-queues.ts";

export async function getProcessList(context: DashboardContext, input: InputOf<"process.list">): Promise<ProcessList> {
  const tenant = decodeTenant(input.tenant);
  // Only the leader knows which processes are attached.
  const queues =
    isLive(context) && context.engine.phase !== "following"
      ? await listQueues(context, { tenant: encodeTenant(tenant) })
      : [];
  const leftOut = findUnservedQueues(context.engine);

  const unservedQueues = queues.flatMap(({ name, processCount, waiting, scheduled, retrying }) => {
    const isNeeded = waiting + scheduled + retrying > 0 || leftOut.has(queueKey(tenant, name));
    return processCount === 0 && isNeeded ? name : [];
  });
  return { ...(await listProcesses(context, tenant)), unservedQueues };
}
