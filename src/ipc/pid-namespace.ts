/**
 * Identifiers that two processes can compare to find out whether they share a PID namespace or a loopback interface.
 */

import { readlinkSync } from "node:fs";
import { hostname } from "node:os";
import { readBootId } from "../disk/lock.ts";
import { ignoreErrors } from "../primitives/errors.ts";
import { hostPath } from "../system/process/host-path.ts";

/** Returns an identifier for the scope in which PIDs are unique: one boot of one container. */
export function pidNamespaceId(): string {
  return `${readBootId()} ${namespaceOf("pid")}`;
}

/**
 * Identifies this process's PID or network namespace, which can differ between containers. Only Linux has namespaces.
 */
export function namespaceOf(kind: "net" | "pid"): string {
  // On other systems, the hostname identifies the machine.
  return ignoreErrors(() => readlinkSync(hostPath(`/proc/self/ns/${kind}`)).replaceAll(/\D/g, "")) ?? hostname();
}
