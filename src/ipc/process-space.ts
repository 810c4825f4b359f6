/** Says whether two processes could know each other by their ids, or reach each other over loopback. */

import { readlinkSync } from "node:fs";
import { hostname } from "node:os";
import { readBootId } from "../journal/fs/lock.ts";

/** Identifies the processes among which ids are unique: those of one boot, and of one container. */
export function processSpace(): string {
  return `${readBootId()} ${namespaceOf("pid")}`;
}

/** Process ids and networks can differ between containers. Only Linux has them. */
export function namespaceOf(kind: "net" | "pid"): string {
  try {
    return readlinkSync(`/proc/self/ns/${kind}`).replaceAll(/\D/g, "");
  } catch {
    // On other systems the host name identifies the machine.
    return hostname();
  }
}
