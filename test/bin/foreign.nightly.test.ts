import { copyFileSync, existsSync, readdirSync, rmSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import * as assert from "uvu/assert";
import { quiet } from "../../scripts/harness/quiet.ts";
import type { InternalOptions } from "../../src/config/kron-options.ts";
import { copyDirectory } from "../support/copy-directory.ts";
import { isKronError, Kron, type KronOptions } from "../support/shipped.ts";
import { suite } from "../support/suite.ts";
import { kron, scratchDirectory } from "./command-line.ts";

const test = suite("files from another data directory");

type SnapshotKind = "lmdb" | "file";

const rejectionCodes = ["KRON_SNAPSHOT_FOREIGN", "KRON_JOURNAL_CORRUPT"];
const names = { lmdb: "kron.snapshot", file: "kron.snapshot.pages" } as const;
const directories = new Map<string, string>();

function createKron(dataDir: string, options: KronOptions = {}): Kron {
  return new Kron({
    dataDir,
    logger: quiet,
    segmentSize: 65_536,
    checkpoint: { size: 65_536 },
    ...options,
  } as InternalOptions);
}

async function addTimers(instance: Kron, prefix: string, count: number, mark = ""): Promise<void> {
  for (let from = 0; from < count; from += 100) {
    const ids = Array.from({ length: 100 }, (_, n) => `${prefix}-${from + n}`);
    await Promise.all(
      ids.map((id) => instance.schedule(id, { every: "1h", payload: `${mark} ${"x".repeat(200)}` }, () => undefined)),
    );
  }
}

/**
 * Creates a directory as a crash would leave it, with both snapshot generations and segments before and after the
 * latest one.
 */
async function fullDirectory(kind: SnapshotKind, name: string): Promise<string> {
  const written = join(scratchDirectory(), "data");
  const dataDir = join(scratchDirectory(), "data");
  const first = createKron(written, { snapshot: kind });
  await first.start();
  // Overwrite the same timers, growing the journal but not the snapshot, until Kron writes the older generation.
  for (let round = 0; round < 10 && !existsSync(join(written, `${names[kind]}.1`)); round++) {
    await addTimers(first, `${name}-one`, 300, String(round));
    await first.checkpoint();
  }
  await first.shutdown();
  // Disable automatic checkpoints, so the segments after the last one are retained.
  const second = createKron(written, { snapshot: kind, checkpoint: { size: 2 ** 30 } });
  await second.start();
  await addTimers(second, `${name}-two`, 200);
  await second.checkpoint();
  await addTimers(second, `${name}-three`, 300);
  copyDirectory(written, dataDir);
  await second.shutdown();
  const fileNames = readdirSync(dataDir);
  for (const requiredName of [names[kind], `${names[kind]}.1`, "kron.aof", "kron.sync"]) {
    assert.ok(fileNames.includes(requiredName), `${requiredName} in ${fileNames.join(" ")}`);
  }
  assert.ok(sealedOf(dataDir).length >= 2, fileNames.join(" "));
  return dataDir;
}

function sealedOf(dataDir: string): string[] {
  return readdirSync(dataDir)
    .filter((name) => /^kron\.aof\.[0-9a-f]{16}$/.test(name))
    .sort();
}

/** Returns a copy of a fixture directory that's safe to damage. */
function copyOf(kind: SnapshotKind, which: "ours" | "theirs"): string {
  const dataDir = join(scratchDirectory(), "data");
  copyDirectory(directories.get(`${kind} ${which}`) ?? "", dataDir);
  return dataDir;
}

/** Returns the error code that `start()` rejects with. If it succeeds, shuts down again and returns "none". */
async function startCode(dataDir: string): Promise<string> {
  const started = createKron(dataDir);
  try {
    await started.start();
  } catch (error) {
    if (isKronError(error)) return error.code;
    throw error;
  }
  await started.shutdown();
  return "none";
}

/**
 * Lists the files that must survive a failed start. Ignores quarantined snapshots and the preallocated next segment.
 */
function filesOf(dataDir: string): string[] {
  return readdirSync(dataDir)
    .filter((name) => !name.includes(".damaged-") && name !== "kron.aof.next")
    .sort();
}

async function assertRejected(dataDir: string, label: string, codes = rejectionCodes): Promise<void> {
  const before = filesOf(dataDir);
  const code = await startCode(dataDir);
  assert.ok(codes.includes(code), `${label}: ${code}`);
  assert.equal(filesOf(dataDir), before, label);
  const doctor = kron(["doctor", "--data-dir", dataDir]);
  assert.is(doctor.exitCode, 6, `${label}: ${doctor.stdout}${doctor.stderr}`);
}

test.before(async () => {
  for (const kind of ["lmdb", "file"] as const) {
    for (const which of ["ours", "theirs"] as const) {
      // Use the same timer IDs in both, so only the journal IDs differ.
      directories.set(`${kind} ${which}`, await fullDirectory(kind, "same"));
    }
  }
});

for (const kind of ["lmdb", "file"] as const) {
  const name = names[kind];

  test(`rejects a foreign ${kind} snapshot`, async () => {
    const dataDir = copyOf(kind, "ours");
    copyFileSync(join(copyOf(kind, "theirs"), name), join(dataDir, name));
    await assertRejected(dataDir, name);
  });

  test(`rejects a foreign ${kind} snapshot in a directory that has none of its own`, async () => {
    const dataDir = copyOf(kind, "ours");
    for (const file of [name, `${name}.1`]) rmSync(join(dataDir, file));
    copyFileSync(join(copyOf(kind, "theirs"), name), join(dataDir, name));
    await assertRejected(dataDir, name);
  });

  test(`rejects or ignores a foreign snapshot from the other backend next to our ${kind} snapshot`, async () => {
    const otherKind = kind === "lmdb" ? "file" : "lmdb";
    const dataDir = copyOf(kind, "ours");
    copyFileSync(join(copyOf(otherKind, "theirs"), names[otherKind]), join(dataDir, names[otherKind]));
    const code = await startCode(dataDir);
    // If it isn't newer than ours, it's ignored and then replaced at the next checkpoint.
    assert.ok([...rejectionCodes, "none"].includes(code), code);
    if (code === "none") assert.is(await countTimers(dataDir), 800);
  });

  test(`never falls back to a foreign older ${kind} snapshot`, async () => {
    const dataDir = copyOf(kind, "ours");
    copyFileSync(join(copyOf(kind, "theirs"), `${name}.1`), join(dataDir, `${name}.1`));
    const damaged = copyOf(kind, "ours");
    copyDirectory(dataDir, damaged);
    writeFileSync(join(damaged, name), "not a snapshot at all");
    await assertRejected(damaged, `${name}.1`, ["KRON_SNAPSHOT_CORRUPT"]);
    const report = kron(["doctor", "--data-dir", dataDir]);
    assert.is(report.exitCode, 6, report.stdout);
    assert.match(report.stdout, /older-snapshot-foreign/);
    assert.is(await startCode(dataDir), "none");
    assert.is(await countTimers(dataDir), 800);
  });
}

async function countTimers(dataDir: string): Promise<number> {
  const started = createKron(dataDir);
  await started.start();
  const count = (await started.list()).length;
  await started.shutdown();
  return count;
}

test("rejects a foreign active segment", async () => {
  const dataDir = copyOf("lmdb", "ours");
  copyFileSync(join(copyOf("lmdb", "theirs"), "kron.aof"), join(dataDir, "kron.aof"));
  await assertRejected(dataDir, "kron.aof");
});

test("rejects a foreign sealed segment if startup has to read it", async () => {
  const theirs = copyOf("lmdb", "theirs");
  const codes: string[] = [];
  for (const [position, name] of sealedOf(copyOf("lmdb", "ours")).entries()) {
    const dataDir = copyOf("lmdb", "ours");
    copyFileSync(join(theirs, sealedOf(theirs)[position] ?? ""), join(dataDir, name));
    assert.is(kron(["doctor", "--data-dir", dataDir]).exitCode, 6, name);
    // Segments before the latest snapshot are only read when falling back to the older one.
    const older = copyOf("lmdb", "ours");
    copyDirectory(dataDir, older);
    writeFileSync(join(older, "kron.snapshot"), "not a snapshot at all");
    await assertRejected(older, `${name} after the older snapshot`);
    codes.push(await startCode(dataDir));
  }
  assert.ok(rejectionCodes.includes(codes.at(-1) ?? ""), codes.join(" "));
  assert.is(codes[0], "none");
});

test("rejects a foreign sync marker", async () => {
  const dataDir = copyOf("lmdb", "ours");
  copyFileSync(join(copyOf("lmdb", "theirs"), "kron.sync"), join(dataDir, "kron.sync"));
  await assertRejected(dataDir, "kron.sync");
});

test("rejects an entire foreign journal paired with our snapshot", async () => {
  const dataDir = copyOf("lmdb", "ours");
  const theirs = copyOf("lmdb", "theirs");
  for (const file of ["kron.aof", "kron.sync", ...sealedOf(dataDir)]) rmSync(join(dataDir, file));
  for (const file of ["kron.aof", "kron.sync", ...sealedOf(theirs)]) {
    copyFileSync(join(theirs, file), join(dataDir, file));
  }
  await assertRejected(dataDir, "journal");
});

test("rejects a foreign snapshot with no journal", async () => {
  const theirs = copyOf("lmdb", "theirs");
  for (const file of readdirSync(theirs)) if (file !== "kron.snapshot") rmSync(join(theirs, file), { recursive: true });
  assert.ok(existsSync(join(theirs, "kron.snapshot")));
  assert.ok(rejectionCodes.includes(await startCode(theirs)));
});

test.run();
