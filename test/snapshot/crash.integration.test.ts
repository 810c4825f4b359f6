/**
 * Injects power loss and disk errors at every point while checkpointing, copying snapshots, and dropping segments.
 * Recovery must produce the same state as applying the acknowledged entries. Uses the file backend on a simulated disk.
 * Points are sampled without `--all`.
 */

import * as assert from "uvu/assert";
import { checkState } from "../../src/core/checks/invariants.ts";
import { encodeDefinition } from "../../src/core/model/items/definition-codec.ts";
import { type Entry, Kind } from "../../src/core/model/record.ts";
import { digest } from "../../src/core/state/digest.ts";
import { encodeTrusted } from "../../src/core/values/encoded-value.ts";
import { isKronError } from "../../src/primitives/errors.ts";
import { readAll } from "../history/history-lab.ts";
import { TestClock } from "../journal/harness.ts";
import { casesOf, Seeded, seedFromEnvironment } from "../support/seeded.ts";
import { type CrashChoice, diskError, SimDisk } from "../support/sim-disk.ts";
import { definitionOf, onceOf } from "../support/state-lab.ts";
import { suite } from "../support/suite.ts";
import { Machine, stateOf } from "./machine.ts";

const test = suite("snapshot-crash");
const directory = "/data";
const random = new Seeded(seedFromEnvironment());
console.log(`seed ${random.seed}`);

function open(disk: SimDisk, seed = 1): Promise<Machine> {
  const clock = new TestClock();
  return Machine.open({ directory, disk, clock, seed, tick: () => clock.advance(10), isSimulated: true });
}

/**
 * Builds an entry that exercises timers, runs, history, eviction, and payloads. Some records are rejected, but
 * deterministically.
 */
function entryAt(number: number): Entry {
  const atMs = 10_000 + number * 100;
  const definition = encodeDefinition(number % 3 === 0 ? onceOf() : definitionOf({ overlap: "allow" }));
  const payload = "p".repeat((number * 97) % 700);
  // A run's ID and first token are the number of the record that created it. A stale token leaves every fourth run
  // active.
  const run = number * 4 - 2;
  const token = number % 4 === 0 ? run - 1 : run;
  return [
    atMs,
    [Kind.TIMER_CREATED, `t-${number}`, definition, 0, atMs + 50, encodeTrusted(payload)],
    [Kind.RUN_TRIGGERED, number % 7, 1, null],
    [Kind.RUN_SUCCEEDED, run, token, 5, 0, encodeTrusted("result"), null],
    [Kind.TIMER_CANCELLED, (number * 5) % 11],
  ];
}

/** The entries acknowledged so far in a scenario. */
interface ExpectedLog {
  acknowledged: number;
  readonly committed: Map<number, Entry>;
}

/** Commits entries with checkpoints and compactions in between, until it's done or the journal fails. */
async function scenario(machine: Machine, expectedLog: ExpectedLog): Promise<void> {
  for (let round = 0; round < 5; round++) {
    for (let i = 0; i < 4; i++) {
      if (machine.failure !== undefined) return;
      const number = machine.journal.lastIndex + 1;
      await machine.commit(entryAt(number));
      for (const [index, entry] of machine.committedEntries) expectedLog.committed.set(index, entry);
      expectedLog.acknowledged = machine.state.appliedIndex;
    }
    // A failed checkpoint is only reported, and loses nothing.
    await (round % 2 === 0 ? machine.checkpointer.checkpoint() : machine.checkpointer.compact()).catch(() => undefined);
  }
}

/** Recovers from `disk` and checks the result against the acknowledged entries. */
async function checkRecovery(disk: SimDisk, expectedLog: ExpectedLog, what: string): Promise<void> {
  const machine = await open(disk).catch((error: unknown) => {
    throw new Error(`${what}: ${String(error)}`, { cause: error });
  });
  const { appliedIndex } = machine.state;
  assert.ok(appliedIndex >= expectedLog.acknowledged, `${what}: ${appliedIndex} of ${expectedLog.acknowledged}`);
  const entries: Entry[] = [];
  for (let index = 1; index <= appliedIndex; index++) {
    entries.push(expectedLog.committed.get(index) ?? (machine.replayed.get(index) as Entry));
  }
  const expected = stateOf(entries);
  assert.is(machine.digest, digest(expected), what);
  assert.equal(checkState(machine.state), [], what);
  const numbers = (await readAll(machine.history)).map(({ seq }) => seq).reverse();
  assert.equal(
    numbers,
    Array.from({ length: expected.historyCount }, (_, index) => index + 1),
    `${what}: each history row appears once`,
  );
  await machine.close();
  assert.is(disk.openCount, 0, what);
}

const fates = ["new", "old", "garbage"] as const;
const keepsAll: CrashChoice = { sector: () => "new", size: () => "new", names: (count) => count };
const losesAll: CrashChoice = { sector: () => "old", size: () => "old", names: () => 0 };
const garblesAll: CrashChoice = { sector: () => "garbage", size: () => "new", names: (count) => count };
const mixed = (): CrashChoice => ({
  sector: () => random.pick(fates),
  size: () => random.pick(["new", "old"]),
  names: (count) => random.int(0, count),
});

test("power loss before any disk operation loses no acknowledged changes", async () => {
  const disk = new SimDisk();
  const expectedLog: ExpectedLog = { acknowledged: 0, committed: new Map() };
  const images: { readonly disk: SimDisk; readonly expectedLog: ExpectedLog; readonly what: string }[] = [];
  const machine = await open(disk);
  disk.failIf = (call, path) => {
    if (call === "read" || call === "openRead" || call === "exists" || call === "stat") return undefined;
    const now = { acknowledged: expectedLog.acknowledged, committed: new Map(expectedLog.committed) };
    for (const [name, choice] of Object.entries({ keepsAll, losesAll, garblesAll, mixed: mixed() })) {
      images.push({
        disk: disk.crash(choice),
        expectedLog: now,
        what: `${images.length}: ${name} before ${call} ${path}`,
      });
    }
    return undefined;
  };
  await scenario(machine, expectedLog);
  disk.failIf = undefined;
  assert.ok(machine.journal.firstIndex > 5, "segments were dropped");
  assert.ok(machine.state.historyCount > 5 && machine.state.runs.size > 0, "some runs finished, and some are active");
  assert.is(expectedLog.acknowledged, 20);
  await machine.close();
  for (const image of casesOf(images)) await checkRecovery(image.disk, image.expectedLog, image.what);
});

for (const code of ["EIO", "ENOSPC"]) {
  test(`${code} from any disk call loses no acknowledged changes`, async () => {
    const counting = new SimDisk();
    const counted = await open(counting);
    const first = counting.calls;
    await scenario(counted, { acknowledged: 0, committed: new Map() });
    await counted.close();
    const last = counting.calls;
    assert.ok(last - first > 200, `${last - first} calls`);
    for (const call of casesOf(Array.from({ length: last - first }, (_, index) => first + 1 + index))) {
      const disk = new SimDisk();
      const expectedLog: ExpectedLog = { acknowledged: 0, committed: new Map() };
      const machine = await open(disk);
      disk.failAt = { call, code };
      await scenario(machine, expectedLog);
      const what = `${code} at call ${call} (${disk.trace[call - 1]})`;
      // Check a process crash first, then power loss.
      await checkRecovery(disk.copy(), expectedLog, what);
      await checkRecovery(disk.crash(losesAll), expectedLog, `${what}, power loss`);
      await machine.close().catch(() => undefined);
    }
  });
}

test("ENOSPC on every snapshot write drops no segments and loses no changes", async () => {
  const disk = new SimDisk();
  const expectedLog: ExpectedLog = { acknowledged: 0, committed: new Map() };
  const machine = await open(disk);
  disk.failIf = (call, path) => (call === "write" && path.includes("snapshot") ? "ENOSPC" : undefined);
  await scenario(machine, expectedLog);
  assert.is(expectedLog.acknowledged, 20);
  assert.is(machine.journal.firstIndex, 1);
  disk.failIf = undefined;
  await machine.checkpointer.checkpoint();
  await checkRecovery(disk.copy(), expectedLog, "full");
  await machine.close();
});

/** Returns a cleanly closed directory that has both snapshots, and its expected contents. */
async function createClosedDirectory(): Promise<{ disk: SimDisk; expectedLog: ExpectedLog }> {
  const disk = new SimDisk();
  const expectedLog: ExpectedLog = { acknowledged: 0, committed: new Map() };
  const machine = await open(disk);
  await scenario(machine, expectedLog);
  await machine.checkpointer.compact();
  await machine.commit(entryAt(21), entryAt(22));
  await machine.checkpointer.checkpoint();
  await machine.commit(entryAt(23));
  for (const [index, entry] of machine.committedEntries) expectedLog.committed.set(index, entry);
  expectedLog.acknowledged = 23;
  await machine.close();
  return { disk, expectedLog };
}

const newest = `${directory}/kron.snapshot.pages`;
const older = `${newest}.1`;

for (const [damage, applyDamage] of [
  ["missing", (disk: SimDisk, path: string) => disk.drop(path)],
  ["truncated", (disk: SimDisk, path: string) => disk.put(path, disk.contents(path).subarray(0, 500))],
  ["empty", (disk: SimDisk, path: string) => disk.put(path, new Uint8Array())],
  [
    "damaged",
    (disk: SimDisk, path: string) => {
      const bytes = disk.contents(path);
      bytes[bytes.length >> 1] = (bytes[bytes.length >> 1] ?? 0) ^ 1;
      disk.put(path, bytes);
    },
  ],
] as const) {
  test(`falls back to the older snapshot when the newest is ${damage}`, async () => {
    const { disk, expectedLog } = await createClosedDirectory();
    applyDamage(disk, newest);
    const machine = await open(disk);
    if (damage !== "missing") {
      assert.equal(
        machine.notices.map(({ kind }) => kind),
        ["snapshot-quarantined"],
      );
      assert.ok(disk.paths().some((path) => path.startsWith(`${newest}.damaged-`)));
    }
    await machine.close();
    await checkRecovery(disk, expectedLog, damage);
  });

  test(`fails without changing anything when both snapshots are ${damage} and segments were dropped`, async () => {
    const { disk } = await createClosedDirectory();
    applyDamage(disk, newest);
    applyDamage(disk, older);
    const files = () => disk.paths().map((path) => [path, disk.contents(path).toString("hex")]);
    const before = files();
    try {
      await open(disk);
      assert.unreachable();
    } catch (error) {
      assert.ok(isKronError(error, "KRON_SNAPSHOT_CORRUPT"), String(error));
      assert.match(error.hint ?? "", /backup/);
    }
    assert.equal(files(), before);
    assert.is(disk.openCount, 0);
  });

  test(`rebuilds the state from a complete journal when the snapshot is ${damage}`, async () => {
    const disk = new SimDisk();
    const machine = await open(disk);
    for (let number = 1; number <= 6; number++) await machine.commit(entryAt(number));
    await machine.checkpointer.checkpoint();
    const expectedLog: ExpectedLog = { acknowledged: 6, committed: new Map(machine.committedEntries) };
    await machine.close();
    applyDamage(disk, newest);
    await checkRecovery(disk, expectedLog, damage);
    // The next checkpoint writes the full state again.
    const reopened = await open(disk);
    await reopened.checkpointer.compact();
    await reopened.close();
    await checkRecovery(disk, expectedLog, damage);
  });
}

test("quarantines another directory's snapshot if the journal is complete", async () => {
  const { disk } = await createClosedDirectory();
  const other = new SimDisk();
  const machine = await open(other, 77);
  for (let number = 1; number <= 6; number++) await machine.commit(entryAt(number));
  await machine.close();
  other.put(newest, disk.contents(newest));
  const reopened = await open(other);
  assert.is(reopened.state.appliedIndex, 6);
  assert.ok(other.list(directory).some((name) => name.includes(".damaged-")));
  await reopened.close();
});

test("a read error during a checkpoint loses nothing", async () => {
  const { disk, expectedLog } = await createClosedDirectory();
  const machine = await open(disk);
  disk.failIf = (call, path) => {
    if (call === "read" && path.includes("snapshot")) throw diskError("EIO");
    return undefined;
  };
  await machine.commit(entryAt(24));
  expectedLog.committed.set(24, entryAt(24));
  expectedLog.acknowledged = 24;
  await machine.checkpointer.checkpoint().catch(() => undefined);
  disk.failIf = undefined;
  await machine.close();
  await checkRecovery(disk, expectedLog, "unreadable");
});

test.run();
