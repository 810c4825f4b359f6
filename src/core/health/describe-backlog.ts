/** The wording for a backlog that's near a limit, shared by the health issue and `KRON_BACKLOG_FULL`. */

import { formatBytes } from "../../text/format.ts";
import type { BacklogResource, BacklogUsage } from "./health.ts";

const texts: Readonly<Record<BacklogResource, { readonly limit: string; readonly remedy: string }>> = {
  payloads: { limit: "that maxBacklog allows", remedy: "raise maxBacklog" },
  heap: { limit: "of heap that Kron may use", remedy: "raise Node's --max-old-space-size" },
  memory: { limit: "of memory that Kron may use", remedy: "give the process more memory" },
  disk: { limit: "that the disk has room for, given Kron's working copies", remedy: "free up disk space" },
};

/** Says how much of the resource is in use. */
export function describeBacklog({ resource, usedBytes, limitBytes }: BacklogUsage): string {
  return `Unfinished jobs need ${formatBytes(usedBytes)} of the ${formatBytes(limitBytes)} ${texts[resource].limit}`;
}

/** Says how to make room. */
export function backlogAdvice({ resource }: BacklogUsage): string {
  return `Let the queues drain, clear one, or ${texts[resource].remedy}`;
}
