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
import { nodeDisk } from "../../../src/journal/fs/node-disk.ts";
import { type OpenedJournal, openJournal } from "../../../src/journal/journal.ts";
import { type DirectoryNews, GuardedDirectory } from "../../../src/runtime/storage/guarded-directory.ts";
import { entryOf, TestClock, TestSink, testRandom } from "../../journal/harness.ts";
import { until } from "../../support/deadline.ts";
import { quiet } from "../../support/quiet.ts";
import { freshDirectory, make } from "../../support/runtimes.ts";
import { suite } from "../../support/suite.ts";

const test = suite("runtime/guarded-directory");

/** An open journal with small segments, in `app/.kron`. */
async function open(directory = join(freshDirectory(), ".kron"), mayWriteAnew = true) {
  const clock = new TestClock();
  const news: DirectoryNews[] = [];
  const renewal = mayWriteAnew ? { clock, report: (one: DirectoryNews) => void news.push(one) } : undefined;
  const guarded = new GuardedDirectory(directory, nodeDisk, renewal);
  const journal: OpenedJournal = await openJournal(
    {
      directory,
      clock: new TestClock(),
      random: testRandom(),
      durability: { kind: "always" },
      profile: "edge",
      report: () => undefined,
      limits: { segmentBytesMin: 65_536, segmentBytesMax: 65_536 },
      disk: guarded.disk,
      acquireLock: () => guarded.acquireLock(),
    },
    () => undefined,
  );
  const sink = new TestSink();
  journal.start(sink);
  /** Writes `count` entries. Three large ones fill a segment. */
  const write = async (count: number, bytes = 20_000): Promise<void> => {
    for (let left = count; left > 0; left -= 1) {
      journal.propose(entryOf(journal.lastIndex + 1, bytes));
      await journal.drain();
    }
  };
  const kinds = (): string[] => news.map(({ kind }) => kind);
  return { directory, clock, news, kinds, journal, sink, write, disk: guarded.disk };
}

/** The last entry that a start finds. It reads all segments. */
async function lastIndexIn(directory: string): Promise<number> {
  const { journal } = await open(directory);
  await journal.close();
  return journal.replayedIndex;
}

/** The same after a crash at this moment. */
function lastIndexAfterCrash(directory: string): Promise<number> {
  const copy = freshDirectory();
  cpSync(directory, copy, { recursive: true });
  return lastIndexIn(copy);
}

const contents = (directory: string): readonly (readonly [string, string])[] =>
  readdirSync(directory).map((name) => [name, readFileSync(join(directory, name)).toString("base64")]);

test("a directory that is deleted while nothing is written comes back with every entry, and is locked", async () => {
  const { directory, clock, kinds, journal, write } = await open();
  await write(8);
  // As in a copy of the release that was made with links.
  linkSync(join(directory, "kron.lock"), join(dirname(directory), "link"));
  for (const round of [1, 2]) {
    rmSync(directory, { recursive: true });
    clock.advance(2_100);
    is(kinds().length, round);
    is(await lastIndexAfterCrash(directory), journal.lastIndex);
    await write(4);
  }
  equal(kinds(), ["written-anew", "written-anew"]);
  is(await open(directory).catch(({ code }) => code), "KRON_DIR_LOCKED");
  await journal.close();
  is(await lastIndexIn(directory), 16);
});

test("an idle directory is looked at only every five minutes, and soon after a write", async () => {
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

test("nothing is written while files are deleted one by one, and entries of that time are kept", async () => {
  const { directory, clock, kinds, journal, write } = await open();
  await write(4);
  for (const name of readdirSync(directory).reverse()) {
    rmSync(join(directory, name));
    await write(1, 10);
    clock.advance(50);
    ok(!existsSync(join(directory, name)));
  }
  equal([readdirSync(directory), kinds()], [[], []]);
  // The directory itself stays, as a volume does.
  clock.advance(1_000);
  equal([await lastIndexAfterCrash(directory), kinds()], [journal.lastIndex, ["written-anew"]]);
  await journal.close();
});

test("a new segment and the end do not wait to write the directory anew, whichever file is missing", async () => {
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

const absences = {
  "whose folder is gone": {
    take: (directory: string) => rmSync(dirname(directory), { recursive: true }),
    give: (directory: string) => mkdirSync(dirname(directory)),
  },
  "that was moved, and is moved back": {
    take: (directory: string) => renameSync(directory, `${directory}.old`),
    give: (directory: string) => renameSync(`${directory}.old`, directory),
  },
  "that was moved with its folder, and is deleted there": {
    take: (directory: string) => {
      renameSync(dirname(directory), `${dirname(directory)}.old`);
      mkdirSync(dirname(directory));
    },
    give: (directory: string) => rmSync(`${dirname(directory)}.old`, { recursive: true }),
  },
};

for (const [how, { take, give }] of Object.entries(absences)) {
  test(`a directory ${how} refuses entries in between, and loses none`, async () => {
    const { directory, clock, kinds, journal, sink, write } = await open();
    await write(1, 10);
    take(directory);
    await write(1, 10);
    clock.advance(10_000);
    equal([existsSync(directory), kinds()], [false, ["away"]]);
    await write(1, 10);
    equal([journal.lastIndex, sink.refusals.map(({ code }) => code)], [2, ["KRON_DIR_LOST"]]);
    give(directory);
    clock.advance(2_000);
    await journal.close();
    is(await lastIndexIn(directory), 2);
  });
}

test("a journal that ends before it can write its deleted directory saves its files elsewhere", async () => {
  const { directory, news, journal, write } = await open();
  await write(4);
  rmSync(dirname(directory), { recursive: true });
  await journal.close();
  const [lost] = news;
  ok(lost?.kind === "lost" && !existsSync(dirname(directory)));
  const savedIn = String(lost.error.details?.savedIn);
  is(await lastIndexIn(savedIn), 4);
  rmSync(savedIn, { recursive: true });
});

test("no copy is made while LMDB may write to the snapshot", async () => {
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

for (const how of ["deleted", "moved"] as const) {
  test(`a journal whose directory was ${how} fails, and does not change the new directory`, async () => {
    const old = await open();
    const { directory } = old;
    await old.write(4);
    if (how === "moved") renameSync(directory, `${directory}.old`);
    else rmSync(directory, { recursive: true });
    const next = await open(directory);
    await next.write(1);
    const before = contents(directory);
    // Enough to want another segment, whose name would be in the way.
    for (let number = 5; number < 15; number += 1) old.journal.propose(entryOf(number, 20_000));
    await old.journal.drain();
    const [failure] = old.sink.failures;
    equal([failure?.code, old.kinds()], ["KRON_DIR_LOST", ["lost"]]);
    await old.journal.close();
    equal(contents(directory), before);
    await next.write(1);
    await next.journal.close();
    is(await lastIndexIn(directory), 2);
    is(failure?.details?.savedIn === undefined, how === "moved");
    ok((await lastIndexIn(String(failure?.details?.savedIn ?? `${directory}.old`))) >= 4);
  });
}

test("files of a backup that has no lock are not written over", async () => {
  const { directory, clock, kinds, journal } = await open();
  rmSync(directory, { recursive: true });
  mkdirSync(directory, { mode: 0o700 });
  writeFileSync(join(directory, "kron.sync"), "of a backup");
  clock.advance(3_000);
  await journal.close();
  equal([kinds(), readdirSync(directory)], [["lost"], ["kron.sync"]]);
});

test("a directory that must not be written anew, as that of a node, changes no name once its lock is gone", async () => {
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
  test(`a runtime writes its deleted directory anew with timers, history and socket, and says so (${snapshot})`, async () => {
    const dataDir = freshDirectory();
    const warnings: string[] = [];
    const kron = make({ dataDir, snapshot, logger: { ...quiet, warn: (_, message) => void warnings.push(message) } });
    await kron.schedule("before", { every: "1h" }, () => undefined);
    await kron.start();
    await (await kron.trigger("before")).finished();
    await kron.checkpoint();
    rmSync(dataDir, { recursive: true });
    await until(() => existsSync(join(dataDir, "kron.sock")), "a new socket");
    match(warnings.join(), "recreated");
    const other = make({ dataDir });
    await other.start({ attach: true });
    await other.schedule("after", { every: "1h", task: "none" });
    await other.shutdown();
    await kron.shutdown();
    const next = make({ dataDir, snapshot });
    await next.start();
    equal([(await next.list()).map(({ id }) => id), (await next.history("before")).length], [["after", "before"], 1]);
    await next.shutdown();
  });
}

test.run();
