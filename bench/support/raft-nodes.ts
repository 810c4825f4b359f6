/** Cluster nodes without the server on top: just a journal, Raft, and the transport. Each node is a separate process. */

import { type ChildProcess, fork } from "node:child_process";
import { mkdirSync } from "node:fs";
import { join } from "node:path";
import { fileURLToPath } from "node:url";
import { ClusterLog } from "../../src/cluster/cluster-log.ts";
import { prepareNode } from "../../src/cluster/open-node.ts";
import type { Entry } from "../../src/core/model/record.ts";
import { nodeDisk } from "../../src/journal/fs/node-disk.ts";
import { openJournal } from "../../src/journal/journal.ts";
import { openReplica } from "../../src/journal/replica/replica.ts";
import type { Disk, Log, LogSink } from "../../src/ports.ts";
import { bootstrapNodeId, loadMembers } from "../../src/raft/log/members.ts";
import { timings } from "../../src/raft/log/node.ts";
import { systemClock, systemRandom } from "../../src/system/system.ts";

const clock = systemClock();
const random = systemRandom();
const noop = (): void => undefined;
const fail = (error: Error): void => {
  throw error;
};
const logger = { debug: noop, info: noop, warn: noop, error: noop };
const key = new Uint8Array(32).fill(7);
/** Each cluster gets its own port range. */
let nextPort = 20_000 + (process.pid % 20_000);

/** Counts committed entries and reports each batch to `onSettled`. */
export class Counter implements LogSink {
  onSettled: (count: number) => void = noop;
  #count = 0;

  committed(_index: number, _term: number, entry: Entry): void {
    if (entry.length > 1) this.#count += 1;
  }

  settled(): void {
    const count = this.#count;
    this.#count = 0;
    this.onSettled(count);
  }

  rejected(_entries: readonly Entry[], error: Error): void {
    throw error;
  }

  failed(error: Error): void {
    throw error;
  }
}

/** Returns a small entry, typical of a run's start. */
export function entryOf(number: number): Entry {
  return [1_763_911_503_123, [20, number, 1_763_911_503_123, 0, 0, 1]];
}

/** A log and the sink that counts its commits. */
export class TimedLog<Kind extends Log = Log> {
  readonly log: Kind;
  readonly sink: Counter;

  constructor(log: Kind, sink: Counter) {
    this.log = log;
    this.sink = sink;
  }

  /** Opens a standalone journal. See `diskOf` for `syncMs`. */
  static async openStandalone(directory: string, syncMs?: number): Promise<TimedLog> {
    const durability = { kind: "always" } as const;
    const journal = await openJournal(
      { directory, disk: diskOf(syncMs), clock, random, profile: "standard", durability, report: noop },
      noop,
    );
    const sink = new Counter();
    journal.start(sink);
    return new TimedLog(journal, sink);
  }

  /** Proposes an entry and resolves when it commits. */
  commitOne(): Promise<void> {
    return new Promise((done) => {
      this.sink.onSettled = (count) => {
        if (count > 0) done();
      };
      this.log.propose(entryOf(0));
    });
  }
}

/** A three-node cluster. This process is the leader, and the followers are child processes. */
export class ThreeNodes {
  readonly leader: TimedLog<ClusterLog>;
  readonly #followers: readonly ChildProcess[];

  private constructor(leader: TimedLog<ClusterLog>, followers: readonly ChildProcess[]) {
    this.leader = leader;
    this.#followers = followers;
  }

  /** Creates `directory` and starts the nodes there. Resolves once all three are voters. See `diskOf` for `syncMs`. */
  static async start(directory: string, syncMs?: number): Promise<ThreeNodes> {
    mkdirSync(directory, { recursive: true, mode: 0o700 });
    const port = nextPort;
    nextPort += 10;
    const leader = await startNode(join(directory, "1"), port, undefined, syncMs);
    const { membership } = leader.log;
    await waitUntil(() => membership.status.state === "leader");
    const followers = [2, 3].map((id) => {
      const args = [join(directory, `${id}`), `${port + id}`, `127.0.0.1:${port}`];
      return fork(fileURLToPath(import.meta.url), ["node", ...args, `${syncMs ?? ""}`]);
    });
    await waitUntil(() => membership.members.confState.voters.length === 3);
    return new ThreeNodes(leader, followers);
  }

  get commitIndex(): number {
    return this.leader.log.membership.status.commit;
  }

  /** Returns the total CPU time of all nodes, in microseconds. */
  async cpuUs(): Promise<number> {
    const times = this.#followers.map((follower) => {
      return new Promise<number>((resolve) => {
        follower.once("message", (us) => resolve(us as number));
        follower.send("time");
      });
    });
    return ownCpuUs() + (await Promise.all(times)).reduce((sum, us) => sum + us, 0);
  }

  /** Stops the followers and closes the leader's log. */
  close(): void {
    for (const follower of this.#followers) follower.disconnect();
    void this.leader.log.close();
  }
}

/**
 * Returns the real disk. With `syncMs`, it simulates a dedicated disk by waiting that long instead of syncing, since real syncs would
 * contend for the shared one.
 */
function diskOf(syncMs: number | undefined): Disk {
  if (syncMs === undefined) return nodeDisk;
  return { ...nodeDisk, syncData: (_file, done) => void setTimeout(done, syncMs, null) };
}

/** Starts a node in this process. It joins `leader`, or bootstraps a cluster if that's undefined. */
async function startNode(
  directory: string,
  port: number,
  leader: string | undefined,
  syncMs: number | undefined,
): Promise<TimedLog<ClusterLog>> {
  const disk = diskOf(syncMs);
  const sink = new Counter();
  const address = `127.0.0.1:${port}`;
  const join = leader === undefined ? [] : [leader];
  const settings = { listen: address, address, http: "", join, key, tls: undefined, timing: timings.standard, logger };
  if (leader !== undefined) await prepareNode(directory, settings, { disk, clock, random });
  const bootstrapNode = leader === undefined ? { id: bootstrapNodeId, incarnation: random.bytes(16) } : undefined;
  const journal = await openReplica(
    { directory, disk, clock, random, bootstrapNode, profile: "standard", report: noop, onFailed: fail },
    noop,
  );
  const log = await ClusterLog.open({
    format: () => 1,
    logTimeMs: () => 0,
    settings,
    journal,
    members: loadMembers(journal),
    clock,
    random,
    sink,
    roles: { leading: noop, following: noop, replaced: noop },
    snapshots: undefined,
    onBehind: noop,
    onMembers: noop,
    onReplaced: fail,
    onFailed: fail,
  });
  log.start();
  return new TimedLog(log, sink);
}

async function waitUntil(isTrue: () => boolean): Promise<void> {
  while (!isTrue()) await new Promise<void>((done) => clock.wakeAfter(20, done));
}

function ownCpuUs(): number {
  const { user, system } = process.cpuUsage();
  return user + system;
}

const [, , role, ownDirectory = "", ownPort, leaderAddress, ownSyncMs] = process.argv;
if (role === "node") {
  await startNode(ownDirectory, Number(ownPort), leaderAddress, ownSyncMs === "" ? undefined : Number(ownSyncMs));
  process.on("message", () => process.send?.(ownCpuUs()));
  process.on("disconnect", () => process.exit(0));
}
