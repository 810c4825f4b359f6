/**
 * A deterministic in-process cluster, with the real replicated log and real journals on simulated disks, a fake clock,
 * and a network that can be partitioned. Time advances only in `run`.
 */

import { equal, ok } from "uvu/assert";
import type { Entry } from "../../../src/core/model/record.ts";
import { createReplica, type FileReplicaJournal } from "../../../src/journal/replica/replica.ts";
import type { CancelWait, Clock, LogSink } from "../../../src/ports.ts";
import type { KronError } from "../../../src/primitives/errors.ts";
import type { Snapshot } from "../../../src/raft/core/entry.ts";
import type { Message } from "../../../src/raft/core/message.ts";
import { loadMembers, type Member, packMembers } from "../../../src/raft/log/members.ts";
import { type Timing, timings } from "../../../src/raft/log/node.ts";
import { ReplicatedLog, type RoleListener } from "../../../src/raft/log/replicated-log.ts";
import { directory, entryOf, TestClock, testRandom, turns } from "../../journal/harness.ts";
import { openReplica } from "../../support/open-journal.ts";
import { Seeded } from "../../support/seeded.ts";
import { SimDisk } from "../../support/sim-disk.ts";
import { roundTrip } from "../round-trip.ts";

const limits = { minSegmentBytes: 64 * 1024, maxSegmentBytes: 256 * 1024 };

/** One process's clock. While the process is suspended, its timeouts are held until it resumes. */
class ProcessClock implements Clock {
  readonly #clock: TestClock;
  /** The wall clock's offset from the true time. */
  offsetMs = 0;
  /** Extra delay added to every timeout. */
  lateMs = 0;
  #held: (() => void)[] | undefined;

  constructor(clock: TestClock) {
    this.#clock = clock;
  }

  nowMs(): number {
    return this.#clock.nowMs() + this.offsetMs;
  }

  monotonicMs(): number {
    return this.#clock.monotonicMs();
  }

  wakeAfter(delayMs: number, wake: () => void): CancelWait {
    return this.#clock.wakeAfter(delayMs + this.lateMs, () => this.whenRunning(wake));
  }

  /** Runs `action` now, or when the process resumes. */
  whenRunning(action: () => void): void {
    if (this.#held === undefined) action();
    else this.#held.push(action);
  }

  suspend(): void {
    this.#held = [];
  }

  resume(): void {
    const held = this.#held ?? [];
    this.#held = undefined;
    for (const wake of held) wake();
  }
}

/** A node that persists across restarts. */
export class RigNode implements LogSink, RoleListener {
  readonly id: number;
  readonly rig: ClusterRig;
  disk = new SimDisk();
  log!: ReplicatedLog;
  journal!: FileReplicaJournal;
  isUp = false;
  /** Every entry committed on this node, in index order, across restarts. */
  readonly committedText: string[] = [];
  readonly rejections: KronError[] = [];
  readonly roles: string[] = [];
  /** The entry objects passed to `committed`. */
  readonly acknowledgedEntries = new Set<Entry>();
  settledCount = 0;
  readonly clock: ProcessClock;

  constructor(rig: ClusterRig, id: number) {
    this.rig = rig;
    this.id = id;
    this.clock = new ProcessClock(rig.clock);
  }

  get member(): Member {
    return { id: this.id, incarnation: incarnationOf(this.id), address: `node-${this.id}:7400`, http: "" };
  }

  async start(): Promise<void> {
    const { clock } = this;
    const seeded = new Seeded(this.id * 100 + this.committedText.length);
    const bootstrapNode = this.id === 1 ? { id: 1, incarnation: new Uint8Array(16).fill(1) } : undefined;
    this.journal = await openReplica(
      {
        directory,
        disk: this.disk,
        clock,
        bootstrapNode,
        limits,
        random: testRandom(this.id),
        profile: "standard",
        report: () => undefined,
        onFailed: () => this.kill(),
        acquireLock: () => ({ release: () => undefined }),
      },
      (index, term, entry) => this.#recordCommit(index, Math.max(1, term), entry),
    );
    this.log = new ReplicatedLog({
      self: this.member,
      journal: this.journal,
      clock,
      random: () => seeded.fraction(),
      timing: this.rig.timing,
      members: loadMembers(this.journal),
      send: (messages) => this.rig.deliver(this.id, messages),
      sink: this,
      roles: this,
      snapshot: () => undefined,
      logTimeMs: () => this.rig.logTimeMs,
      unsetBeforeMs: () => this.rig.unsetBeforeMs,
    });
    this.isUp = true;
    this.log.start();
  }

  /** Makes every sync take `syncMs`, until the next crash. */
  slowDown(syncMs: number): void {
    const { disk, clock } = this;
    const syncData = disk.syncData.bind(disk);
    disk.syncData = (file, done) => void clock.wakeAfter(syncMs, () => syncData(file, done));
  }

  /** Kills the node and, by default, loses its unsynced writes. */
  crash(loss: "old" | "new" = "old"): void {
    this.kill();
    this.disk = this.disk.crash({ sector: () => loss, size: () => loss, names: (count) => count });
  }

  kill(): void {
    this.isUp = false;
    this.log.node.stop();
  }

  committed(index: number, term: number, entry: Entry): void {
    ok(this.isUp, "a dead node gets no callbacks");
    this.acknowledgedEntries.add(entry);
    this.#recordCommit(index, term, entry);
  }

  /** Whether this node has committed `entry`, or a decoded copy of it. */
  hasCommitted(entry: Entry): boolean {
    return this.committedText.some((text) => text.endsWith(`:${entry[1]?.[1]}`));
  }

  /** Records a committed entry, asserting that it never changes, even across restarts. */
  #recordCommit(index: number, term: number, entry: Entry): void {
    const text = `${term}:${entry[1]?.[1] ?? "-"}`;
    const known = this.committedText[index - 1];
    ok(known === undefined || known === text, `node ${this.id}: entry ${index} changed from ${known} to ${text}`);
    ok(index <= this.committedText.length + 1, `node ${this.id}: entry ${index} leaves a gap`);
    this.committedText[index - 1] = text;
  }

  settled(): void {
    this.settledCount += 1;
  }

  rejected(_entries: readonly Entry[], error: KronError): void {
    this.rejections.push(error);
  }

  failed(): void {
    ok(false, "the log shouldn't report journal failures to its sink");
  }

  leading(): void {
    this.roles.push("leader");
  }

  following(leader: Member | undefined): void {
    this.roles.push(leader === undefined ? "no leader" : `follower of ${leader.id}`);
  }

  replaced(_snapshot: Snapshot): void {
    this.roles.push("replaced");
  }
}

function incarnationOf(id: number): string {
  return id.toString(16).padStart(2, "0").repeat(16);
}

/** A simulated cluster. */
export class ClusterRig {
  readonly clock = new TestClock();
  readonly timing: Timing;
  readonly nodes: RigNode[] = [];
  /** Links that drop all messages, as `from>to`. */
  readonly cuts = new Set<string>();
  /** Return false to drop a message. */
  filter: (message: Message) => boolean = () => true;
  /** The time of the last applied entry, as reported to the nodes. */
  logTimeMs = 0;
  unsetBeforeMs = 0;
  #lastEntryNumber = 0;

  constructor(timing: Timing = timings.standard) {
    this.timing = timing;
  }

  /** Starts a cluster of `size` voters with an elected leader. */
  static async of(size: number, timing?: Timing): Promise<ClusterRig> {
    const rig = new ClusterRig(timing);
    const first = rig.add();
    await first.start();
    await rig.run(100);
    for (let id = 2; id <= size; id += 1) await rig.join(rig.add());
    return rig;
  }

  add(): RigNode {
    const node = new RigNode(this, this.nodes.length + 1);
    this.nodes.push(node);
    return node;
  }

  /** Creates a node's directory, starts the node, and has the leader add it as a voter. */
  async join(node: RigNode): Promise<void> {
    const { uuid } = this.nodes[0]?.journal ?? { uuid: new Uint8Array(16) };
    const options = { disk: node.disk, acquireLock: () => ({ release: () => undefined }) };
    createReplica(directory, options, { uuid, id: node.id, incarnation: new Uint8Array(16).fill(node.id) });
    await node.start();
    const context = packMembers([node.member]);
    this.leader.log.node.proposeConfChange({ type: "ConfChangeAddNode", nodeId: node.id, context });
    await this.run(500);
  }

  get leader(): RigNode {
    const leaders = this.nodes.filter(({ isUp, log }) => isUp && log.node.isLeading);
    const newest = leaders.sort((a, b) => b.log.node.status().term - a.log.node.status().term)[0];
    if (newest === undefined) throw new Error("There is no leader");
    return newest;
  }

  get hasLeader(): boolean {
    return this.nodes.some(({ isUp, log }) => isUp && log.node.isLeading);
  }

  node(id: number): RigNode {
    const node = this.nodes[id - 1];
    if (node === undefined) throw new Error(`There is no node ${id}`);
    return node;
  }

  /** Delivers messages in order on the next event loop iteration, unless their link is cut. */
  deliver(from: number, messages: readonly Message[]): void {
    const arriving = messages.filter((message) => !this.cuts.has(`${from}>${message.to}`) && this.filter(message));
    setImmediate(() => {
      for (const message of arriving) {
        const node = this.nodes[message.to - 1];
        if (node === undefined || this.cuts.has(`${from}>${message.to}`)) continue;
        node.clock.whenRunning(() => {
          if (node.isUp) node.log.node.receive([roundTrip(message)]);
        });
      }
    });
  }

  /** Partitions a node from all the others, or reconnects it. */
  isolate(id: number, isCut = true): void {
    for (const { id: other } of this.nodes) {
      for (const link of [`${id}>${other}`, `${other}>${id}`]) {
        if (isCut) this.cuts.add(link);
        else this.cuts.delete(link);
      }
    }
  }

  /** Advances time in 20 ms steps, letting the nodes work after each one. */
  async run(ms: number): Promise<void> {
    for (let elapsedMs = 0; elapsedMs < ms; elapsedMs += 20) {
      this.clock.advance(20);
      await turns(3);
    }
  }

  /** Advances time until `condition` returns true. */
  async until(condition: () => boolean, description: string, limitMs = 20_000): Promise<void> {
    for (let elapsedMs = 0; !condition(); elapsedMs += 20) {
      ok(elapsedMs < limitMs, `${description} within ${limitMs} ms`);
      await this.run(20);
    }
  }

  /** Proposes sequentially numbered entries, on the leader by default. */
  propose(count = 1, node = this.leader): Entry[] {
    const entries = Array.from({ length: count }, () => {
      this.#lastEntryNumber += 1;
      return entryOf(this.#lastEntryNumber);
    });
    for (const entry of entries) node.log.propose(entry);
    return entries;
  }

  /** Waits until all running nodes have the same committed log and it includes `entries`. */
  async expectAgreement(...entries: readonly Entry[]): Promise<void> {
    const up = this.nodes.filter(({ isUp }) => isUp);
    const isSettled = (): boolean => {
      const texts = new Set(up[0]?.committedText.map((text) => text.split(":")[1]));
      const isSame = up.every(({ committedText }) => committedText.length === up[0]?.committedText.length);
      return this.hasLeader && isSame && entries.every((entry) => texts.has(String(entry[1]?.[1])));
    };
    await this.until(isSettled, `all nodes have the same log with ${entries.length} entries`);
    for (const node of up) equal(node.committedText, up[0]?.committedText, `node ${node.id}`);
  }
}
