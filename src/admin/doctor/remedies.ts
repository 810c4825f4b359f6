/**
 * What the tools advise about damaged data. Advice that gives up on something comes last, and only applies once there's
 * no other copy.
 */

import { join } from "node:path";
import { voteName } from "../../disk/files.ts";
import { nodeDisk } from "../../disk/node-disk.ts";

export interface Remedies {
  /** For a journal or snapshot that Kron can't start from. */
  readonly state: string;
  /** For a snapshot that disagrees with the journal. */
  readonly mismatch: string;
  /** For a job whose payload can't be read. */
  readonly payload: string;
}

const directoryRemedies: Remedies = {
  state: "Put back any missing files, or restore a backup with `kron restore`",
  mismatch: "Keep a copy of the directory, then restore a backup or move the snapshot aside",
  payload:
    "If payloads/ was moved or isn't mounted, put it back. Otherwise, update the job with a new payload, or cancel it",
};

const nodeRemedies: Remedies = {
  state:
    "Start this node, and it will fetch the state from the rest of its cluster. Only restore a backup if no other node has the data",
  mismatch:
    "If the other nodes are healthy, stop this one, move its directory aside, and start it with an empty one. It will fetch the state from them",
  payload:
    "This node fetches it from the rest of its cluster when it's needed, so leave the job alone unless `kron doctor` names it on every node",
};

/** Whether the directory belongs to a cluster node, whose peers have their own copies of its data. */
export function isNodeDirectory(directory: string): boolean {
  return nodeDisk.exists(join(directory, voteName));
}

export function remediesFor(directory: string): Remedies {
  return isNodeDirectory(directory) ? nodeRemedies : directoryRemedies;
}
