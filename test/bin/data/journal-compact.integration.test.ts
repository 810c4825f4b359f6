/** Tests `kron journal compact`, and the other journal commands on a compacted directory. */

import { spawn } from "node:child_process";
import { appendFileSync, rmSync } from "node:fs";
import { join } from "node:path";
import * as assert from "uvu/assert";
import { quiet } from "../../../scripts/harness/quiet.ts";
import { repositoryPath } from "../../../scripts/harness/repository-path.ts";
import { Kron } from "../../support/shipped.ts";
import { suite } from "../../support/suite.ts";
import { fingerprint, kron, kronJson, scratchDirectory } from "../command-line.ts";
import {
  busyRuns,
  copyOf,
  damageFile,
  sealedSegments,
  snapshotDirectory,
  snapshotName,
} from "../snapshot-directory.ts";

const test = suite("kron journal compact");
const directories = [await snapshotDirectory("lmdb"), await snapshotDirectory("file")];

interface Sizes {
  readonly segments: number;
  readonly journalBytes: number;
  readonly snapshotBytes: number;
}

const entriesOf = (directory: string): number[] =>
  kron(["journal", "dump", "--data-dir", directory])
    .stdout.split("\n")
    .filter((line) => line !== "")
    .map((line) => (JSON.parse(line) as { index: number }).index);

test("deletes unneeded segments, preserves the history, and only appends its own entry", () => {
  for (const directory of directories) {
    const copy = copyOf(directory);
    const last = (kronJson(["journal", "verify", "--data-dir", copy]) as { lastIndex: number }).lastIndex;
    const report = kronJson(["journal", "compact", "--data-dir", copy]);
    const { before, after, asOfEntry } = report as unknown as { before: Sizes; after: Sizes; asOfEntry: number };
    assert.is(asOfEntry, last + 1);
    assert.ok(after.journalBytes <= before.journalBytes && after.segments <= before.segments);
    assert.equal([after.segments, sealedSegments(copy)], [1, []]);
    assert.is(snapshotName(copy), snapshotName(directory), "the snapshot backend is unchanged");
    const verified = kronJson(["journal", "verify", "--data-dir", copy]);
    assert.equal([verified.lastIndex, (verified.snapshots as unknown[]).length], [last + 1, 2]);
    const rows = kronJson(["timer", "history", "busy", "--limit", "100000", "--data-dir", copy]).entries as unknown[];
    assert.is(rows.length, busyRuns);
    kronJson(["doctor", "--data-dir", copy]);
    assert.match(
      kron(["journal", "compact", "--data-dir", copy]).stdout,
      /^snapshot: {2}as of entry \d+, plus a fallback copy/,
    );
  }
});

test("creates both snapshot generations if there are none, and Kron starts from them", async () => {
  const dataDir = join(scratchDirectory(), "data");
  const runtime = new Kron({ dataDir, logger: quiet, keepAlive: false });
  await runtime.schedule("a", { every: "1d" }, () => undefined);
  await runtime.start();
  await runtime.shutdown();
  for (const name of ["kron.snapshot", "kron.snapshot.pages"]) rmSync(join(dataDir, name), { force: true });
  assert.is(kron(["journal", "compact", "--data-dir", dataDir]).exitCode, 0);
  assert.equal((kronJson(["doctor", "--data-dir", dataDir]).snapshots as unknown[]).length, 2);
  const again = new Kron({ dataDir, logger: quiet, keepAlive: false });
  await again.start();
  assert.equal(
    (await again.list()).map(({ id }) => id),
    ["a"],
  );
  await again.shutdown();
});

test("moves a torn write to a separate file and reports it", () => {
  const copy = copyOf(directories[0] ?? "");
  appendFileSync(join(copy, "kron.aof"), new Uint8Array(600).fill(0xab));
  const { exitCode, stderr } = kron(["journal", "compact", "--data-dir", copy]);
  assert.is(exitCode, 0, stderr);
  assert.match(
    stderr,
    /^note: removed a torn write \(.*\) from the end of the journal, saved as .*kron\.aof\.torn-\d+\n$/,
  );
  kronJson(["doctor", "--data-dir", copy]);
});

test("rebuilds a damaged snapshot from the older generation and reports it", () => {
  for (const directory of directories) {
    const copy = copyOf(directory);
    damageFile(join(copy, snapshotName(copy)));
    const { exitCode, stderr } = kron(["journal", "compact", "--data-dir", copy]);
    assert.is(exitCode, 0, stderr);
    assert.match(
      stderr,
      /^note: the latest snapshot was unusable, so it was moved to .*\.damaged-\d+ and rebuilt from/,
    );
    const { notes } = kronJson(["doctor", "--data-dir", copy]) as { notes: { code: string }[] };
    assert.not(
      notes.some(({ code }) => code === "quarantined"),
      "the damaged file may have removed data, so it's deleted",
    );
  }
});

test("--offline fails while a runtime holds the directory", async () => {
  const directory = join(scratchDirectory(), "data");
  const program = repositoryPath("dist/test/bin/live-runtime.js");
  const child = spawn(process.execPath, [program, directory], { stdio: ["pipe", "pipe", "inherit"] });
  await new Promise<void>((resolve) => child.stdout.once("data", () => resolve()));
  const { exitCode, stderr } = kron(["journal", "compact", "--offline", "--data-dir", directory]);
  const exited = new Promise<void>((resolve) => child.once("exit", () => resolve()));
  child.kill("SIGKILL");
  await exited;
  assert.is(exitCode, 5);
  assert.match(stderr, /in use by process \d+\nhint: Kron compacts automatically/);
});

test("rejects a directory that's damaged or has no journal", () => {
  for (const directory of directories) {
    const copy = copyOf(directory);
    for (const name of [snapshotName(copy), `${snapshotName(copy)}.1`]) damageFile(join(copy, name));
    assert.is(kron(["journal", "compact", "--data-dir", copy]).exitCode, 6);
  }
  const empty = scratchDirectory();
  const before = fingerprint(empty);
  assert.is(kron(["journal", "compact", "--data-dir", empty]).exitCode, 3);
  assert.equal(fingerprint(empty), before);
});

test("journal dump starts at the oldest remaining entry and reports requested entries that are gone", () => {
  for (const directory of directories) {
    const all = entriesOf(directory);
    const [first = 0] = all;
    assert.ok(first > 1);
    const early = kron(["journal", "dump", "--from", "1", "--limit", "1", "--data-dir", directory]);
    assert.is(early.exitCode, 0);
    assert.ok(early.stderr.startsWith(`kron: entries 1 to ${first - 1} are no longer in the journal`), early.stderr);
    const gone = kron(["journal", "dump", "--from", "1", "--to", "1", "--data-dir", directory]);
    assert.equal([gone.stdout, gone.stderr], ["", early.stderr]);
    const last = all.at(-1) ?? 0;
    const { stdout, stderr } = kron(["journal", "dump", "--from", String(last), "--data-dir", directory]);
    assert.equal([stdout.split("\n").length, stderr], [2, ""]);
  }
});

test("journal verify detects damaged and missing snapshots", () => {
  for (const directory of directories) {
    const copy = copyOf(directory);
    damageFile(join(copy, snapshotName(copy)));
    const bad = kron(["journal", "verify", "--data-dir", copy]);
    assert.is(bad.exitCode, 6);
    assert.match(bad.stdout, /\nsnapshot: {2}kron\.snapshot[.a-z]*: BAD: /);
    for (const name of [snapshotName(copy), `${snapshotName(copy)}.1`]) rmSync(join(copy, name));
    const missing = kron(["journal", "verify", "--data-dir", copy]);
    assert.is(missing.exitCode, 6);
    assert.match(missing.stdout, /\nstart: {5}WILL FAIL: The journal .*snapshot of entries 1 to/);
  }
});

test.run();
