/** A cluster node's note of the other nodes' addresses, for when it can't get them from its log. */

import { join } from "node:path";
import type { Disk } from "../ports.ts";
import { readSmallFile, replaceFile, voteName } from "./files.ts";

const peersName = "kron.peers";

export function readPeers(directory: string, disk: Disk): string[] {
  const text = readSmallFile(disk, join(directory, peersName))?.toString() ?? "";
  return text.split("\n").filter((address) => address !== "");
}

/** Like `readPeers`, but ignores a note that's left in a directory that's no longer a node's. */
export function readPeersOfNode(directory: string, disk: Disk): string[] {
  return disk.exists(join(directory, voteName)) ? readPeers(directory, disk) : [];
}

/** Writes nothing if the addresses haven't changed. */
export function writePeers(directory: string, disk: Disk, addresses: readonly string[]): void {
  const text = addresses.join("\n");
  if (text !== readPeers(directory, disk).join("\n")) replaceFile(disk, join(directory, peersName), Buffer.from(text));
}
