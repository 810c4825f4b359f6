import {
  cpSync,
  existsSync,
  linkSync,
  mkdirSync,
  readdirSync,
  readFileSync,
  renameSync,
  rmSync,
  writeFileSync,
} from "node:fs";
import { dirname, join } from "node:path";
import { equal, is, match, ok, throws } from "uvu/assert";
import { until } from "../../../scripts/harness/deadline.ts";
import { quiet } from "../../../scripts/harness/quiet.ts";
import { nodeDisk } from "../../../src/journal/fs/node-disk.ts";
import type { FileJournal } from "../../../src/journal/journal.ts";
import { type DirectoryEvent, GuardedDirectory } from "../../../src/runtime/storage/guarded-directory.ts";
import { entryOf, TestClock, TestSink, testRandom } from "../../journal/harness.ts";
import { openJournal } from "../../support/open-journal.ts";
import { createKron, freshDirectory } from "../../support/runtimes.ts";
import { suite } from "../../support/suite.ts";

const test = suite("deleted or moved data directory");

/** Opens a journal with small segments in a guarded directory. */
async function open(directory = join(freshDirectory(), ".kron"), canRecreate = true) {
  const clock = new TestClock();
  const events: DirectoryEvent[] = [];
  const renewal = canRecreate ? { clock, report: (event: DirectoryEvent) => void events.push(event) } : undefined;
  const guarded = new GuardedDirectory(directory, nodeDisk, renewal);
  const journal: FileJournal = await openJournal(
    {
      directory,
      clock: new TestClock(),
      random: testRandom(),
      durability: { kind: "always" },
      profile: "edge",
      report: () => undefined,
      limits: { minSegmentBytes: 65_536, maxSegmentBytes: 65_536 },
      disk: guarded.disk,
      acquireLock: () => guarded.acquireLock(),
    },
    () => undefined,
  );
  const sink = new TestSink();
  journal.start(sink);
  /** Writes `count` entries. Three large ones fill a segment. */
  const write = async (count: number, bytes = 20_000): Promise<void> => {
    for (let remaining = count; remaining > 0; remaining -= 1) {
      journal.propose(entryOf(journal.lastIndex + 1, bytes));
      await journal.drain();
    }
  };
  const kinds = (): string[] => events.map(({ kind }) => kind);
  return { directory, clock, events, kinds, journal, sink, write, disk: guarded.disk };
}

/** Replays every segment, and returns the index of the last entry. */
async function lastIndexIn(directory: string): Promise<number> {
  const { journal } = await open(directory);
  await journal.close();
  return journal.replayedIndex;
}

/** Like `lastIndexIn`, but on a copy, to simulate a crash right now. */
function lastIndexAfterCrash(directory: string): Promise<number> {
  const copy = freshDirectory();
  cpSync(directory, copy, { recursive: true });
  return lastIndexIn(copy);
}

const contents = (directory: string): readonly (readonly [string, string])[] =>
  readdirSync(directory).map((name) => [name, readFileSync(join(directory, name)).toString("base64")]);

test("recreates and relocks a directory that's deleted while idle, with every entry", async () => {
  const { directory, clock, kinds, journal, write } = await open();
  await write(8);
  // An extra hard link, as when a release is copied with `cp -l`.
  linkSync(join(directory, "kron.lock"), join(dirname(directory), "link"));
  for (const round of [1, 2]) {
    rmSync(directory, { recursive: true });
    clock.advance(2_100);
    is(kinds().length, round);
    is(await lastIndexAfterCrash(directory), journal.lastIndex);
    await write(4);
  }
  equal(kinds(), ["recreated", "recreated"]);
  is(await open(directory).catch(({ code }) => code), "KRON_DIR_LOCKED");
  await journal.close();
  is(await lastIndexIn(directory), 16);
});

test("checks an idle directory every five minutes, and soon after a write", async () => {
  const { directory, clock, kinds, journal, write } = await open();
  const segment = join(directory, "kron.aof");
  await write(1);
  clock.advance(2_000);
  rmSync(segment);
  clock.advance(299_000);
  ok(!existsSync(segment));
  clock.advance(5_000);
  equal([existsSync(segment), kinds().length], [true, 1]);
  rmSync(segment);
  await write(1, 10);
  clock.advance(3_000);
  is(await lastIndexAfterCrash(directory), 2);
  await journal.close();
});

test("waits while files are being deleted one by one, and keeps the entries written meanwhile", async () => {
  const { directory, clock, kinds, journal, write } = await open();
  await write(4);
  for (const name of readdirSync(directory).reverse()) {
    rmSync(join(directory, name));
    await write(1, 10);
    clock.advance(50);
    ok(!existsSync(join(directory, name)));
  }
  equal([readdirSync(directory), kinds()], [[], []]);
  // The directory itself remains, as a mounted volume would.
  clock.advance(1_000);
  equal([await lastIndexAfterCrash(directory), kinds()], [journal.lastIndex, ["recreated"]]);
  await journal.close();
});

test("rotating a segment or closing recreates the directory immediately, whichever file is missing", async () => {
  for (const name of ["", "kron.aof", "kron.sync", "kron.lock", "kron.aof.0000000000000001"]) {
    const { directory, journal, sink, write } = await open();
    await write(4);
    rmSync(join(directory, name), { recursive: true });
    await write(4);
    rmSync(join(directory, name), { recursive: true });
    await journal.close();
    equal([await lastIndexIn(directory), sink.failures], [8, []], name);
  }
});

const scenarios = {
  "whose parent is deleted": {
    remove: (directory: string) => rmSync(dirname(directory), { recursive: true }),
    restore: (directory: string) => mkdirSync(dirname(directory)),
  },
  "that's moved away and back": {
    remove: (directory: string) => renameSync(directory, `${directory}.old`),
    restore: (directory: string) => renameSync(`${directory}.old`, directory),
  },
  "that's moved with its parent and then deleted": {
    remove: (directory: string) => {
      renameSync(dirname(directory), `${dirname(directory)}.old`);
      mkdirSync(dirname(directory));
    },
    restore: (directory: string) => rmSync(`${dirname(directory)}.old`, { recursive: true }),
  },
};

for (const [description, { remove, restore }] of Object.entries(scenarios)) {
  test(`a directory ${description} rejects entries until it's restored, and loses none`, async () => {
    const { directory, clock, kinds, journal, sink, write } = await open();
    await write(1, 10);
    remove(directory);
    await write(1, 10);
    clock.advance(10_000);
    equal([existsSync(directory), kinds()], [false, ["missing"]]);
    await write(1, 10);
    equal([journal.lastIndex, sink.rejections.map(({ code }) => code)], [2, ["KRON_DIR_LOST"]]);
    restore(directory);
    clock.advance(2_000);
    await journal.close();
    is(await lastIndexIn(directory), 2);
  });
}

test("saves its files elsewhere if it closes before it can recreate the directory", async () => {
  const { directory, events, journal, write } = await open();
  await write(4);
  rmSync(dirname(directory), { recursive: true });
  await journal.close();
  const [lost] = events;
  ok(lost?.kind === "lost" && !existsSync(dirname(directory)));
  const savedIn = String(lost.error.details?.savedIn);
  is(await lastIndexIn(savedIn), 4);
  rmSync(savedIn, { recursive: true });
});

test("doesn't recreate the directory while LMDB may be writing the snapshot", async () => {
  const { directory, clock, journal, disk } = await open();
  const lock = join(directory, "kron.snapshot-lock");
  disk.close(disk.openWrite(lock, { create: true }));
  rmSync(directory, { recursive: true });
  clock.advance(5_000);
  ok(!existsSync(directory));
  disk.remove(lock);
  clock.advance(100);
  ok(existsSync(directory));
  await journal.close();
});

for (const description of ["deleted", "moved"] as const) {
  test(`a journal whose directory was ${description} and replaced fails without touching the new one`, async () => {
    const old = await open();
    const { directory } = old;
    await old.write(4);
    if (description === "moved") renameSync(directory, `${directory}.old`);
    else rmSync(directory, { recursive: true });
    const next = await open(directory);
    await next.write(1);
    const before = contents(directory);
    // Enough to force a new segment, whose name would collide with the new journal's.
    for (let number = 5; number < 15; number += 1) old.journal.propose(entryOf(number, 20_000));
    await old.journal.drain();
    const [failure] = old.sink.failures;
    equal([failure?.code, old.kinds()], ["KRON_DIR_LOST", ["lost"]]);
    await old.journal.close();
    equal(contents(directory), before);
    await next.write(1);
    await next.journal.close();
    is(await lastIndexIn(directory), 2);
    is(failure?.details?.savedIn === undefined, description === "moved");
    ok((await lastIndexIn(String(failure?.details?.savedIn ?? `${directory}.old`))) >= 4);
  });
}

test("doesn't overwrite files from a backup that has no lock file", async () => {
  const { directory, clock, kinds, journal } = await open();
  rmSync(directory, { recursive: true });
  mkdirSync(directory, { mode: 0o700 });
  writeFileSync(join(directory, "kron.sync"), "from a backup");
  clock.advance(3_000);
  await journal.close();
  equal([kinds(), readdirSync(directory)], [["lost"], ["kron.sync"]]);
});

test("a directory that can't be recreated, such as a cluster node's, rejects file changes once its lock is gone", async () => {
  const { directory, disk, journal } = await open(undefined, false);
  const path = join(directory, "kron.aof");
  rmSync(join(directory, "kron.lock"));
  for (const change of [
    () => disk.openWrite(path, { create: true }),
    () => disk.rename(path, `${path}.next`),
    () => disk.remove(path),
  ]) {
    throws(change, /deleted, moved or replaced/);
  }
  await journal.close();
  ok(!existsSync(join(directory, "kron.lock")));
});

for (const snapshot of ["file", "lmdb"] as const) {
  test(`Kron recreates a deleted directory with its timers, history and socket, and logs a warning (${snapshot})`, async () => {
    const dataDir = freshDirectory();
    const warnings: string[] = [];
    const kron = createKron({
      dataDir,
      snapshot,
      logger: { ...quiet, warn: (_, message) => void warnings.push(message) },
    });
    await kron.schedule("before", { every: "1h" }, () => undefined);
    await kron.start();
    await (await kron.trigger("before")).finished();
    await kron.checkpoint();
    rmSync(dataDir, { recursive: true });
    await until(() => existsSync(join(dataDir, "kron.sock")), "a new socket");
    match(warnings.join(), "recreated");
    const other = createKron({ dataDir });
    await other.start({ attach: true });
    await other.schedule("after", { every: "1h", task: "none" });
    await other.shutdown();
    await kron.shutdown();
    const next = createKron({ dataDir, snapshot });
    await next.start();
    equal([(await next.list()).map(({ id }) => id), (await next.history("before")).length], [["after", "before"], 1]);
    await next.shutdown();
  });
}

test.run();
