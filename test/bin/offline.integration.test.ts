/** Tests offline commands on directories whose earliest journal entries have been compacted away. */

import { cpSync, rmSync } from "node:fs";
import { join } from "node:path";
import * as assert from "uvu/assert";
import { digest } from "../../src/core/state/digest.ts";
import { nodeDisk } from "../../src/disk/node-disk.ts";
import { readDirectory } from "../../src/host/storage/read-directory.ts";
import { createJournal } from "../../src/journal/opening.ts";
import { systemClock } from "../../src/system/system.ts";
import { suite } from "../support/suite.ts";
import { fingerprint, kron, kronJson } from "./command-line.ts";
import { busyRuns, copyOf, damageFile, sealedSegments, snapshotDirectory, snapshotName } from "./snapshot-directory.ts";

const test = suite("offline commands");
const directories = [await snapshotDirectory("lmdb"), await snapshotDirectory("file")];
const argsFor = (directory: string, ...args: string[]): string[] => [...args, "--data-dir", directory];

test("the fixtures have both snapshot generations and no entry 1", () => {
  for (const directory of directories) {
    const names = nodeDisk.list(directory);
    assert.ok(names.includes(snapshotName(directory)) && names.includes(`${snapshotName(directory)}.1`));
    assert.not(sealedSegments(directory).includes("kron.aof.0000000000000001"));
  }
});

test("timer list, status, history, and next read the snapshot without modifying the directory", () => {
  for (const directory of directories) {
    const before = fingerprint(directory);
    const { timers } = kronJson(argsFor(directory, "timer", "list"));
    assert.equal(
      (timers as { id: string; succeededCount: number }[]).map((timer) => [timer.id, timer.succeededCount]),
      [
        ["busy", busyRuns],
        ["flaky", 0],
        ["own", 10],
      ],
    );
    const status = kronJson(argsFor(directory, "timer", "status", "flaky")).timer as {
      payload: string;
      lastError: object;
    };
    assert.is(status.payload, "p".repeat(1_000));
    assert.is((status.lastError as { message: string }).message, "boom");
    const rows = (id: string): number =>
      (kronJson(argsFor(directory, "timer", "history", id, "--limit", "100000")).entries as unknown[]).length;
    // `own` ran ten times, but its `history` option retains only five.
    assert.equal([rows("busy"), rows("own"), rows("flaky")], [busyRuns, 5, 10]);
    assert.is(kron(argsFor(directory, "timer", "next", "busy")).exitCode, 0);
    assert.equal(fingerprint(directory), before);
  }
});

test("rebuilds the same state from the older snapshot if the latest is damaged", async () => {
  for (const directory of directories) {
    const intact = await readDirectory(directory, nodeDisk, systemClock());
    const copy = copyOf(directory);
    damageFile(join(copy, snapshotName(copy)));
    const rebuilt = await readDirectory(copy, nodeDisk, systemClock());
    assert.equal([intact.snapshot.file?.generation, rebuilt.snapshot.file?.generation], ["newest", "older"]);
    assert.is(digest(rebuilt.state), digest(intact.state));
    for (const { snapshot } of [intact, rebuilt]) await snapshot.file?.backend.close();
    const before = fingerprint(copy);
    const { exitCode, stdout, stderr } = kron(argsFor(copy, "timer", "history", "busy", "--limit", "2000"));
    assert.is(exitCode, 0);
    assert.is(stdout.split("\n").length, busyRuns + 2);
    assert.match(stderr, /^kron: the latest snapshot is unusable \(.*\); using the previous snapshot/);
    assert.equal(fingerprint(copy), before);
  }
});

test("lists the missing entries and exits with 6 if no snapshot is usable", () => {
  for (const directory of directories) {
    const copy = copyOf(directory);
    rmSync(join(copy, snapshotName(copy)));
    assert.is(kron(argsFor(copy, "timer", "list")).exitCode, 0, "the older snapshot is enough");
    damageFile(join(copy, `${snapshotName(directory)}.1`));
    const { exitCode, stdout, stderr } = kron(argsFor(copy, "timer", "list"));
    assert.equal([exitCode, stdout], [6, ""]);
    assert.match(stderr, /the snapshot of entries 1 to \d+ is missing\nhint: Put the snapshot back/);
  }
});

test("rejects another journal's snapshot", () => {
  const [lmdb, file] = directories as [string, string];
  const copy = copyOf(lmdb);
  for (const name of ["kron.snapshot", "kron.snapshot.1"]) rmSync(join(copy, name));
  cpSync(join(file, "kron.snapshot.pages"), join(copy, "kron.snapshot.pages"));
  const { exitCode, stderr } = kron(argsFor(copy, "timer", "list"));
  assert.is(exitCode, 6);
  assert.match(stderr, /snapshot belongs to journal [0-9a-f]{32}, not to this directory's journal [0-9a-f]{32}/);
});

test("reads a snapshot with an empty journal", async () => {
  for (const directory of directories) {
    const copy = copyOf(directory);
    const { snapshot, journalResult } = await readDirectory(copy, nodeDisk, systemClock());
    await snapshot.file?.backend.close();
    const { uuid, lastIndex } = journalResult;
    for (const name of nodeDisk.list(copy)) if (/aof|sync/.test(name)) rmSync(join(copy, name));
    createJournal(copy, nodeDisk, { uuid: uuid ?? new Uint8Array(16), firstIndex: lastIndex + 1 });
    assert.is((kronJson(argsFor(copy, "timer", "list")).timers as unknown[]).length, 3);
  }
});

test("shows the snapshot's state and exits with 6 if there's a gap before the journal", async () => {
  for (const directory of directories) {
    const copy = copyOf(directory);
    const { snapshot, journalResult } = await readDirectory(copy, nodeDisk, systemClock());
    await snapshot.file?.backend.close();
    const { uuid, lastIndex } = journalResult;
    for (const name of nodeDisk.list(copy)) if (/aof|sync/.test(name)) rmSync(join(copy, name));
    createJournal(copy, nodeDisk, { uuid: uuid ?? new Uint8Array(16), firstIndex: lastIndex + 5 });
    const { exitCode, stdout, stderr } = kron(argsFor(copy, "timer", "list"));
    assert.is(exitCode, 6);
    assert.match(stdout, /^busy /m);
    const missing = `acknowledged entries ${lastIndex + 1} to ${lastIndex + 4} are unreadable`;
    assert.ok(stderr.includes(missing), stderr);
    assert.is(kron(argsFor(copy, "queue", "list")).exitCode, 6);
  }
});

test.run();
