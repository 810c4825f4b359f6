/** When a standby keeps its state, and when a leader may continue from it. */

import { existsSync } from "node:fs";
import { equal, is, ok } from "uvu/assert";
import { until } from "../../scripts/harness/deadline.ts";
import { postgresMissing } from "../../scripts/harness/postgres-server.ts";
import { quiet } from "../../scripts/harness/quiet.ts";
import { RecentBlocks } from "../../src/history/recent-blocks.ts";
import type { Kron } from "../../src/index.ts";
import { isUsable, Standby, type StandbyState } from "../../src/postgres/standby.ts";
import { readLastSeqs } from "../../src/postgres/tables/history-table.ts";
import { LogTable } from "../../src/postgres/tables/log-table.ts";
import { findSnapshot } from "../../src/postgres/tables/snapshots.ts";
import { KronError } from "../../src/primitives/errors.ts";
import { snapshotPath } from "../../src/snapshot/backends/snapshot-files.ts";
import { VirtualClock } from "../../src/testing.ts";
import { scratchDirectory } from "../bin/command-line.ts";
import { suite } from "../support/suite.ts";
import { type Fault, faultyLogTable } from "./log-tables.ts";
import { Stores } from "./stores.ts";

const test = suite("postgres standbys");
test.skipRest(postgresMissing);
// Hooks run in order, and the leader has to stop before its database does.
test.after(() => leader.shutdown().then(() => undefined));
const stores = new Stores(test);

/** A standby that only polls when it's told to. */
class Follower {
  readonly clock = new VirtualClock();
  readonly directory = scratchDirectory();
  readonly standby: Standby;
  hasStopped = false;

  constructor(chooseFault: (sql: string) => Fault = () => "none", kept?: StandbyState) {
    const { clock, directory } = this;
    this.standby = new Standby({ table: faultyLogTable(table, chooseFault), directory, clock, logger: quiet }, kept);
    void this.standby.stopped.then(() => {
      this.hasStopped = true;
    });
  }

  get hasSnapshot(): boolean {
    return existsSync(snapshotPath(this.directory, "file"));
  }

  /** Lets it finish its current poll, and `count` more. */
  async poll(count: number): Promise<void> {
    await until(() => this.hasStopped || this.clock.pendingTimeouts > 0, "the standby is idle");
    if (count === 0) return;
    await this.clock.advance(250);
    await this.poll(count - 1);
  }

  async finish(): Promise<StandbyState> {
    await this.standby.caughtUp;
    const followed = await this.standby.finish();
    ok(followed);
    return followed;
  }
}

let leader: Kron;
let table: LogTable;

async function runJob(): Promise<void> {
  await (await leader.enqueue("mail")).result();
}

/** Appends several pages of entries. */
async function appendPages(): Promise<void> {
  for (const letter of "abcdefghijkl") await leader.enqueue("parked", letter.repeat(60_000), { after: "1d" });
}

function failPayloadFiles({ state }: StandbyState): void {
  ok(state.payloadFiles);
  Object.assign(state.payloadFiles, { failure: new KronError("KRON_SNAPSHOT_FAILED", "The disk has failed") });
}

test.before(async () => {
  leader = stores.createFactory()();
  table = new LogTable(stores.pool, stores.schema, 60_000);
  leader.task("mail", () => "sent");
  await leader.start();
  // The leader doesn't know about these standbys, so a checkpoint would delete entries that they haven't read.
  await stores.pool.query(`create rule keep as on delete to "${stores.schema}".log do instead nothing`);
});

test.beforeEach(async () => {
  await runJob();
  await leader.checkpoint();
});

test("replays the whole log if there's no snapshot", async () => {
  await stores.pool.query(`delete from "${stores.schema}".snapshot`);
  const follower = new Follower();
  await follower.poll(3);

  const { file, state } = await follower.finish();
  equal([file, state.historyCount > 0], [undefined, true]);
  state.close();
});

test("tries to load three times, then gives up without asking for a reload", async () => {
  let tries = 0;
  const follower = new Follower(() => new Error(`Try ${++tries} failed`));
  await follower.poll(5);

  equal([tries, follower.hasStopped, follower.standby.needsReload], [3, true, false]);
  is(await follower.standby.caughtUp, false);
});

test("keeps following through an outage of any length", async () => {
  let fault: Fault = "none";
  const follower = new Follower(() => fault);
  await follower.standby.caughtUp;
  fault = "unsent";
  await follower.poll(5);

  is(follower.standby.isFollowing, true);
  (await follower.finish()).state.close();
  is(follower.standby.needsReload, false);
});

test("discards its state and its file after any other error, and asks for a reload", async () => {
  let fault: Fault = "none";
  const follower = new Follower(() => fault);
  await follower.standby.caughtUp;
  fault = Object.assign(new Error("permission denied"), { code: "42501" });
  await follower.poll(1);

  equal([follower.standby.needsReload, follower.hasSnapshot], [true, false]);
  is(await follower.standby.finish(), undefined);
});

test("discards a state whose payload files have failed", async () => {
  const kept = await new Follower().finish();
  failPayloadFiles(kept);

  const { standby } = new Follower(undefined, kept);
  equal([await standby.caughtUp, standby.needsReload], [false, true]);
});

test("close() deletes the local snapshot", async () => {
  const follower = new Follower();
  await follower.standby.caughtUp;
  is(follower.hasSnapshot, true);

  await follower.standby.close();
  is(follower.hasSnapshot, false);
});

test("close() doesn't wait for a download", async () => {
  let hasDownloaded = false;
  const { standby } = new Follower((sql) => {
    hasDownloaded ||= sql.includes("select part, bytes");
    return "none";
  });

  await standby.close();
  is(hasDownloaded, false);
});

test("finish() stops at the end of a page", async () => {
  await appendPages();
  const lastSeq = await table.lastSeq();

  const followed = await new Follower().standby.finish();
  ok(followed && followed.cursor.seq < lastSeq);
  followed.state.close();
});

test("reads again before it counts as caught up, but only after a read that was both slow and large", async () => {
  const countReads = async (readMs: number): Promise<number> => {
    let reads = 0;
    const follower = new Follower((sql) => {
      if (sql.includes("as whole")) reads += 1;
      return reads > 2 ? new Error("Too many reads") : "none";
    });
    follower.clock.monotonicMs = () => reads * readMs;
    await follower.poll(0);
    await follower.standby.close();
    return reads;
  };

  await appendPages();
  equal([await countReads(0), await countReads(1_000)], [1, 2]);
});

test("keeps only the history that the leader hasn't written", async () => {
  let followed = await new Follower().finish();
  const recent = RecentBlocks.of(followed.state);
  const catchUp = async (): Promise<void> => {
    followed = await new Follower(undefined, followed).finish();
  };

  await runJob();
  await catchUp();
  recent.closeAll();
  await catchUp();
  is(recent.waiting.length, 1);

  await leader.checkpoint();
  await catchUp();
  is(recent.waiting.length, 0);
  followed.state.close();
});

test("a state is unusable without its snapshot, file, payloads, last entry, or the entries after that", async () => {
  const followed = await new Follower().finish();
  const { cursor, snapshotSeq } = followed;
  const newest = await findSnapshot(table);
  ok(newest);
  is(await isUsable(table, followed, newest), true);
  is(await isUsable(table, { ...followed, file: undefined, snapshotSeq: 0 }, undefined), true);

  is(await isUsable(table, followed, { ...newest, position: cursor.position + 1 }), false);
  is(await isUsable(table, followed, { ...newest, seq: snapshotSeq - 1 }), false);
  is(await isUsable(table, { ...followed, file: { path: "/missing", seq: snapshotSeq } }, newest), false);
  is(await isUsable(table, { ...followed, cursor: { ...cursor, epoch: cursor.epoch + 1 } }, newest), false);
  failPayloadFiles(followed);
  is(await isUsable(table, followed, newest), false);
  followed.state.close();
});

test("a state is usable only if the history that it released is stored or pruned", async () => {
  const followed = await new Follower().finish();
  const newest = await findSnapshot(table);
  const storedSeq = (await readLastSeqs(table)).get("jobs") ?? 0;
  const { lastReleasedSeqs } = RecentBlocks.of(followed.state);

  lastReleasedSeqs.set("jobs", storedSeq);
  is(await isUsable(table, followed, newest), true);
  lastReleasedSeqs.set("jobs", storedSeq + 1);
  is(await isUsable(table, followed, newest), false);

  const pruned = { dropped: [], ranges: [{ series: "jobs", firstSeq: 1, lastSeq: storedSeq + 1 }] };
  await stores.pool.query(`update "${stores.schema}".head set dropped = $1`, [JSON.stringify(pruned)]);
  is(await isUsable(table, followed, newest), true);
  followed.state.close();
});

test.run();
