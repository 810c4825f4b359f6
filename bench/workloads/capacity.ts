import { createPayload, type Peer } from "../peers/peer.ts";
import { embeddedRows, openPeer } from "../peers/peers.ts";
import { measureDrain } from "../throughput.ts";
import type { Workload } from "../workload.ts";

const volumeMb = 256;
const batchSize = 100;

export const workload: Workload = {
  name: "capacity",
  title: "The backlog that fits on a disk",
  description: `The jobs that a queue accepts on an empty ${volumeMb} MB volume, in batches of ${batchSize}, before it first refuses. Payloads range from 1 to 3 KB, so that
the result doesn't depend on how one size fits into a page. Kron refuses while it still has room for checkpoints and history, and the others
when the disk is full. Kron must then run every job on the same volume.
The volume is a tmpfs, so there's no file system overhead. This workload requires Linux.`,
  columns: { jobs: { title: "Accepted", unit: "jobs" } },
  rows: embeddedRows,
  volumeMb,
  async measure(row, context) {
    const peer = await openPeer(row, context);
    const jobs = await fillDisk(peer);
    if (row.startsWith("kron")) await measureDrain(peer, jobs);
    return { jobs };
  },
};

/** Resolves to the number of jobs that were accepted. */
async function fillDisk(peer: Peer): Promise<number> {
  for (let jobs = 0; ; jobs += batchSize) {
    try {
      await peer.addMany(Array.from({ length: batchSize }, (_, i) => createPayload(jobs + i, kilobytesOf(jobs + i))));
    } catch (error) {
      if (isOutOfDisk(error)) return jobs;
      throw error;
    }
  }
}

/** Cycles through sizes from 1 to 3, out of order. */
function kilobytesOf(number: number): number {
  return 1 + ((number * 7) % 23) / 11;
}

function isOutOfDisk(error: unknown): boolean {
  const { code, details } = error as { readonly code?: string; readonly details?: { readonly resource?: string } };
  return code === "SQLITE_FULL" || (code === "KRON_BACKLOG_FULL" && details?.resource === "disk");
}
