/**
 * A connection's ID names its client's process, so that a leader on the same machine notices right away when that's
 * killed.
 */

import { createHash } from "node:crypto";
import { identifyProcess, isStillRunning } from "../../disk/lock.ts";
import { pidNamespaceId } from "../../ipc/pid-namespace.ts";
import { randomId, systemRandom } from "../../system/system.ts";

/** Hashed, because the ID is part of a channel's name, which PostgreSQL limits to 63 bytes. */
const ownNamespace = createHash("sha256").update(pidNamespaceId()).digest("hex").slice(0, 12);
const randomBytes = 8;

/** Returns a unique ID for a connection from this process. */
export function createConnectionId(): string {
  const { pid, startTicks } = identifyProcess(process.pid);
  return [ownNamespace, pid, startTicks, randomId(systemRandom(), randomBytes)].join("_");
}

/** What the OS says about the process behind a connection. */
export function checkClientProcess(connection: string): "running" | "exited" | "unknown" {
  const [namespace, pid, startTicks] = connection.split("_");
  if (namespace !== ownNamespace) return "unknown";
  return isStillRunning({ pid: Number(pid), startTicks: Number(startTicks) }) ? "running" : "exited";
}
