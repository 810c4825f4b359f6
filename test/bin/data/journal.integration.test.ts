import { spawn } from "node:child_process";
import { existsSync, readdirSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import * as assert from "uvu/assert";
import { quiet } from "../../../scripts/harness/quiet.ts";
import { Kron } from "../../../src/kron.ts";
import { copyDirectory } from "../../support/copy-directory.ts";
import { suite } from "../../support/suite.ts";
import { exampleDirectory, fingerprint, kron, kronJson, programPath, scratchDirectory } from "../command-line.ts";

const test = suite("kron journal");

interface DumpedEntry {
  readonly version: number;
  readonly index: number;
  readonly at: string;
  readonly segment: string;
  readonly offset: number;
  readonly bytes: number;
  readonly records: readonly Readonly<Record<string, unknown>>[];
}

let example = "";

test.before(async () => {
  example = await exampleDirectory();
});

/** Returns a copy of the example directory that's safe to damage. */
function copyExample(): string {
  const directory = join(scratchDirectory(), "data");
  copyDirectory(example, directory);
  return directory;
}

function dump(directory: string, ...args: string[]): DumpedEntry[] {
  const { stdout } = kron(["journal", "dump", "--data-dir", directory, ...args]);
  return stdout
    .split("\n")
    .filter((line) => line !== "")
    .map((line) => JSON.parse(line) as DumpedEntry);
}

/** Flips a bit in the journal's middle entry. Returns that entry's index and the last index. */
function damage(directory: string): { index: number; last: number } {
  const entries = dump(directory);
  const entry = entries[Math.floor(entries.length / 2)] as DumpedEntry;
  const path = join(directory, entry.segment);
  const bytes = readFileSync(path);
  const at = entry.offset + 41;
  bytes[at] = (bytes[at] ?? 0) ^ 0x10;
  writeFileSync(path, bytes);
  return { index: entry.index, last: entries.length };
}

test("verify prints counts and a clean verdict for a healthy journal", () => {
  const { exitCode, stdout } = kron(["journal", "verify", "--data-dir", example]);
  assert.is(exitCode, 0);
  assert.match(
    stdout,
    /^segments: {2}1 \(1\.0 MiB\)\nentries: {3}\d+ \(1 to \d+\), \d+ records\nsynced: {4}at least through entry \d+\nsnapshot: {2}kron\.snapshot\.pages: as of entry \d+, \d+ values \(.*\), all checksums OK\nverdict: {3}clean, all checksums match\n$/,
  );
  const { verdict, entries, lastIndex, uuid } = kronJson(["journal", "verify", "--data-dir", example]);
  assert.equal([verdict, entries], [{ kind: "clean" }, lastIndex]);
  assert.match(uuid as string, /^[0-9a-f]{32}$/);
});

test("dump prints one line per entry, with named fields", () => {
  const entries = dump(example);
  assert.equal(
    entries.map(({ index }) => index),
    entries.map((_, position) => position + 1),
  );
  const [first, second] = entries as [DumpedEntry, DumpedEntry];
  assert.equal([first.version, first.at, first.segment], [1, "2026-03-28T22:00:00.000Z", "kron.aof"]);
  assert.equal([first.records[0]?.kind, first.records[1]?.kind], ["FORMAT_RAISED", "RUNTIME_STARTED"]);
  assert.ok(second.offset >= first.offset + first.bytes);
  const created = entries.flatMap(({ records }) => records).find(({ id }) => id === "nightly");
  assert.is(created?.kind, "TIMER_CREATED");
  assert.equal(created?.payload, { count: "1", bytes: { base64: "aGk=" }, text: "ü\u202e" });
  assert.is(
    (created as { definition: { schedule: { timezone: string } } }).definition.schedule.timezone,
    "Europe/Riga",
  );
  const failed = entries.flatMap(({ records }) => records).find(({ kind }) => kind === "RUN_FAILED");
  assert.equal(Object.keys(failed ?? {}), ["kind", "run", "token", "durationUs", "retryAtMs", "nextAtMs", "error"]);
  const raw = kron(["journal", "dump", "--data-dir", example]).stdout;
  assert.not.match(raw, /[\u202e\u009b]/);
  assert.not.ok(raw.includes("\u001b"));
});

test("dump selects entries with --from, --to, and --limit", () => {
  const indexes = (...args: string[]): number[] => dump(example, ...args).map(({ index }) => index);
  assert.equal(indexes("--from", "3", "--to", "5"), [3, 4, 5]);
  assert.equal(indexes("--from", "4", "--limit", "2"), [4, 5]);
  assert.equal(indexes("--limit", "0"), []);
  assert.is(kron(["journal", "dump", "--data-dir", example, "--from", "-1"]).exitCode, 2);
});

test("dump exits quietly when stdout is closed", async () => {
  const child = spawn(process.execPath, [programPath, "journal", "dump", "--data-dir", example]);
  let stderr = "";
  child.stderr.on("data", (chunk) => {
    stderr += String(chunk);
  });
  child.stdout.destroy();
  const exitCode = await new Promise((resolve) => child.on("close", resolve));
  assert.equal([exitCode, stderr], [0, ""]);
});

test("commands show the entries before the damage and exit with 6", () => {
  const directory = copyExample();
  rmSync(join(directory, "kron.snapshot.pages"));
  const { index, last } = damage(directory);
  const before = fingerprint(directory);
  const range = `entries ${index} to ${last}`;
  const verified = kron(["journal", "verify", "--data-dir", directory]);
  assert.is(verified.exitCode, 6);
  assert.match(verified.stdout, new RegExp(`verdict: {3}DAMAGED: cannot read acknowledged ${range}`));
  assert.is((kronJson(["journal", "verify", "--data-dir", directory], 6).verdict as { kind: string }).kind, "corrupt");
  const dumped = kron(["journal", "dump", "--data-dir", directory]);
  assert.equal([dumped.exitCode, dumped.stdout.split("\n").length], [6, index]);
  assert.match(dumped.stderr, /the dump stops before them/);
  const listed = kron(["timer", "list", "--data-dir", directory]);
  assert.is(listed.exitCode, 6);
  assert.match(listed.stdout, /^TIMER.*\nfixed /);
  assert.match(
    listed.stderr,
    new RegExp(`^note: .*\nkron: acknowledged ${range} are unreadable .*\nhint: run \`kron doctor\`\n$`),
  );
  const doctor = kron(["doctor", "--data-dir", directory]);
  assert.is(doctor.exitCode, 6);
  assert.match(doctor.stdout, /problems \(1\)\n {2}journal-damaged: DAMAGED/);
  assert.equal(fingerprint(directory), before);
});

for (const command of ["timer pause --all", "queue clear mail", "pause --all", "resume --all"]) {
  test(`${command} --dry-run reports journal damage and exits with 6`, async () => {
    const directory = join(scratchDirectory(), "data");
    const app = new Kron({ dataDir: directory, logger: quiet });
    await app.start();
    for (let count = 0; count < 10; count += 1) await app.enqueue("mail");
    await app.shutdown();
    for (const name of readdirSync(directory)) if (name.startsWith("kron.snapshot")) rmSync(join(directory, name));
    const { index, last } = damage(directory);
    const { exitCode, stderr } = kron([...command.split(" "), "--dry-run", "--data-dir", directory]);
    assert.is(exitCode, 6, stderr);
    assert.match(stderr, `entries ${index} to ${last}`);
  });
}

test("repair requires --accept-loss, then moves the damaged bytes to a separate file", () => {
  const directory = copyExample();
  rmSync(join(directory, "kron.snapshot.pages"));
  const { index, last } = damage(directory);
  const unconfirmed = kron(["journal", "repair", "--data-dir", directory]);
  assert.is(unconfirmed.exitCode, 6);
  assert.match(
    unconfirmed.stdout,
    new RegExp(`damage: {4}entries ${index} to ${last}, .*\n.*\nnothing was changed\n$`),
  );
  assert.match(unconfirmed.stderr, /hint: .* --accept-loss/);
  const { outcome, quarantined, lastIndex } = kronJson(["journal", "repair", "--accept-loss", "--data-dir", directory]);
  assert.equal([outcome, lastIndex], ["repaired", index - 1]);
  for (const path of quarantined as string[]) assert.ok(existsSync(path), path);
  assert.ok((quarantined as string[]).length > 0);
  const doctor = kron(["doctor", "--data-dir", directory]);
  assert.is(doctor.exitCode, 0, doctor.stdout);
  assert.match(doctor.stdout, /quarantined: kron\.aof\.torn-\d+ contains data/);
  const again = kron(["journal", "repair", "--data-dir", directory]);
  assert.equal([again.exitCode, again.stdout], [0, "nothing to repair: no acknowledged changes are missing\n"]);
});

test("commands and startup skip damaged entries that the snapshot covers, with a warning", async () => {
  const directory = copyExample();
  const { last } = damage(directory);
  const damageNote = /the journal is damaged at kron\.aof:\d+ \(.*\), but that part is no longer needed/;
  const file = join(scratchDirectory(), "backup");
  for (const args of [
    ["journal", "repair", "--accept-loss"],
    ["timer", "list"],
    ["backup", file],
  ]) {
    const { exitCode, stderr } = kron([...args, "--data-dir", directory]);
    assert.is(exitCode, 0, stderr);
    assert.match(stderr, damageNote);
  }
  const verified = kron(["journal", "verify", "--data-dir", directory]);
  assert.is(verified.exitCode, 6);
  assert.match(verified.stdout, /start: +OK, no data was lost/);
  const { problems, start } = kronJson(["doctor", "--data-dir", directory], 6);
  assert.equal(
    (problems as { code: string }[]).map(({ code }) => code),
    ["redundancy-lost"],
  );
  assert.equal(start, { possible: true, from: "snapshot", afterEntry: last, reason: null });
  const warnings: unknown[] = [];
  const warn = (_fields: unknown, message: unknown): void => void warnings.push(message);
  const started = new Kron({ dataDir: directory, logger: { ...quiet, warn } });
  await started.start();
  assert.is((await started.list()).length, 6);
  await started.shutdown();
  assert.match(String(warnings[0]), /^Skipped damaged bytes in the journal/);
  // Startup wrote a new fallback snapshot and deleted the damaged segment.
  assert.is(kron(["journal", "verify", "--data-dir", directory]).exitCode, 0);
  assert.ok(existsSync(join(directory, "kron.snapshot.pages.1")));
});

test("a torn write at the end isn't treated as damage", () => {
  const directory = copyExample();
  const entry = dump(directory).at(-1) as DumpedEntry;
  const path = join(directory, entry.segment);
  const bytes = readFileSync(path);
  bytes.fill(
    0xab,
    Math.ceil((entry.offset + entry.bytes) / 512) * 512,
    Math.ceil((entry.offset + entry.bytes) / 512) * 512 + 9,
  );
  writeFileSync(path, bytes);
  const verified = kron(["journal", "verify", "--data-dir", directory]);
  assert.is(verified.exitCode, 0);
  assert.match(verified.stdout, /verdict: {3}intact up to a torn write at kron\.aof:\d+/);
  const doctor = kron(["doctor", "--data-dir", directory]);
  assert.is(doctor.exitCode, 0);
  assert.match(doctor.stdout, /notes \(\d\)\n {2}torn-tail: /);
  assert.equal(
    readdirSync(directory).filter((name) => name.includes("torn")),
    [],
  );
});

test.run();
