/**
 * Measures the Raft core in isolation. Three nodes in one process exchange messages directly and store entries in memory, with no disk,
 * sockets, or encoding. A step is one node handling one message. Rates are per second of CPU time.
 *
 * Usage: `node dist/bench/raft-core.js [seconds per row]` (default: 2)
 */

import { NO_MEMBERS } from "../src/raft/core/membership.ts";
import type { Message } from "../src/raft/core/message.ts";
import { RawNode } from "../src/raft/core/raw-node.ts";
import { flattenReady } from "../test/raft/flatten-ready.ts";
import { MemoryStorage } from "../test/raft/memory-storage.ts";
import { formatNumber, printTable } from "./support/stats.ts";

const durationMs = Number(process.argv[2] ?? 2) * 1_000;
const voters = [1, 2, 3];
const payload = new Uint8Array(100);
/** Logs are compacted at this interval, so a faster run doesn't use more memory. */
const compactionInterval = 100_000;

interface Member {
  readonly node: RawNode;
  readonly storage: MemoryStorage;
}

function createGroup(): Member[] {
  return voters.map((id) => {
    const storage = MemoryStorage.of({ voters });
    return { node: new RawNode({ id, storage, electionTick: 10, heartbeatTick: 1, random: () => 0 }), storage };
  });
}

/** Runs all nodes until they're idle, and returns the number of steps. */
function settle(members: readonly Member[]): number {
  let steps = 0;
  for (let isBusy = true; isBusy; ) {
    isBusy = false;
    for (const { node, storage } of members) {
      while (node.hasReady()) {
        isBusy = true;
        const { hardState, entries, messages, selfMessages } = flattenReady(node.ready());
        if (hardState !== undefined) storage.setHardState(hardState);
        storage.append(entries);
        steps += messages.length;
        deliver(members, messages);
        for (const message of selfMessages) node.step(message);
      }
    }
  }
  return steps;
}

function deliver(members: readonly Member[], messages: readonly Message[]): void {
  for (const message of messages) members[message.to - 1]?.node.step(message);
}

/** Returns entries and steps per second when proposing `batch` entries per call. */
function measure(batch: number): readonly [entries: number, steps: number] {
  const members = createGroup();
  members[0]?.node.campaign();
  settle(members);
  const payloads = Array.from({ length: batch }, () => payload);
  let entries = 0;
  let steps = 0;
  const started = process.cpuUsage();
  let spentMs = 0;
  while (spentMs < durationMs) {
    members[0]?.node.propose(payloads);
    steps += settle(members);
    entries += batch;
    if (entries % compactionInterval < batch)
      for (const { node, storage } of members) compact(storage, node.status().applied);
    if (entries % (100 * batch) === 0) spentMs = millisecondsSince(started);
  }
  return [(entries * 1_000) / spentMs, (steps * 1_000) / spentMs];
}

function millisecondsSince(started: NodeJS.CpuUsage): number {
  const { user, system } = process.cpuUsage(started);
  return (user + system) / 1_000;
}

function compact(storage: MemoryStorage, applied: number): void {
  storage.createSnapshot(applied, { ...NO_MEMBERS, voters });
  storage.compact(applied);
}

measure(10);
const rows = [1, 10, 100, 1_000].map((batch) => {
  const [entries, steps] = measure(batch);
  return [formatNumber(batch), formatNumber(entries), formatNumber(steps)];
});
printTable("Three nodes in one process, 100 bytes per entry", ["entries/proposal", "entries/s", "steps/s"], rows);
