import { mkdtempSync, readdirSync, readFileSync, renameSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { equal, is, throws } from "uvu/assert";
import { guardDirectory } from "../../src/journal/guarded-disk.ts";
import { type OpenedJournal, openJournal } from "../../src/journal/journal.ts";
import { nodeDisk } from "../../src/journal/node-disk.ts";
import { suite } from "../support/suite.ts";
import { entryOf, TestClock, TestSink, testRandom } from "./harness.ts";

const test = suite("guarded disk");

let root = "";
test.before(() => {
  root = mkdtempSync(join(tmpdir(), "kron-guard-"));
});
test.after(() => rmSync(root, { recursive: true, force: true }));

function open(directory: string): Promise<OpenedJournal> {
  return openJournal(
    {
      directory,
      clock: new TestClock(),
      random: testRandom(),
      durability: { kind: "always" },
      profile: "edge",
      report: () => undefined,
      limits: { segmentBytesMin: 65_536, segmentBytesMax: 65_536 },
      ...guardDirectory(directory, nodeDisk),
    },
    () => undefined,
  );
}

const contents = (directory: string): readonly (readonly [string, string])[] =>
  readdirSync(directory).map((name) => [name, readFileSync(join(directory, name)).toString("base64")]);

for (const how of ["deleted", "moved"] as const) {
  test(`a journal whose directory was ${how} fails, and does not change the new directory`, async () => {
    const directory = join(root, how);
    const old = await open(directory);
    const sink = new TestSink();
    old.start(sink);
    old.propose(entryOf(1, 20_000));
    await old.synced(1);
    if (how === "moved") renameSync(directory, join(root, "elsewhere"));
    else rmSync(directory, { recursive: true });
    const next = await open(directory);
    next.start(new TestSink());
    next.propose(entryOf(1, 20_000));
    await next.synced(1);
    const before = contents(directory);
    // Enough to want another segment, whose name would be in the way.
    for (let number = 2; number < 12; number += 1) old.propose(entryOf(number, 20_000));
    await old.drain();
    is(sink.failures[0]?.code, "KRON_DIR_LOST");
    await old.close();
    equal(contents(directory), before);
    next.propose(entryOf(2, 100));
    await next.synced(2);
    await next.close();
    await (await open(directory)).close();
  });
}

test("names are changed until the lock is taken, and only while the directory is ours after that", () => {
  const directory = join(root, "names");
  const { disk, acquireLock } = guardDirectory(directory, nodeDisk);
  disk.makeDirectory(directory);
  const path = join(directory, "kron.aof");
  disk.close(disk.openWrite(path, { create: true }));
  const lock = acquireLock(directory);
  disk.rename(path, `${path}.next`);
  disk.remove(`${path}.next`);
  rmSync(join(directory, "kron.lock"));
  for (const change of [
    () => disk.openWrite(path, { create: true }),
    () => disk.rename(path, `${path}.next`),
    () => disk.remove(path),
  ]) {
    throws(change, /deleted, moved or replaced/);
  }
  lock.release();
});

test.run();
