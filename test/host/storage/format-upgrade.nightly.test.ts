/**
 * Runs this version of Kron alongside the next: when the data format is upgraded, and how this version rejects upgraded
 * data.
 */

import { deepEqual, match, rejects, strictEqual } from "node:assert/strict";
import { appendFileSync, chmodSync, readdirSync, readFileSync, rmSync } from "node:fs";
import { join } from "node:path";
import { until } from "../../../scripts/harness/deadline.ts";
import { postgresMissing } from "../../../scripts/harness/postgres-server.ts";
import { quiet } from "../../../scripts/harness/quiet.ts";
import { Kind } from "../../../src/core/model/record.ts";
import { nodeDisk } from "../../../src/disk/node-disk.ts";
import type * as Package from "../../../src/index.ts";
import { Kron } from "../../../src/index.ts";
import { kron, scratchDirectory } from "../../bin/command-line.ts";
import { open, rawEntry } from "../../journal/harness.ts";
import { Stores } from "../../postgres/stores.ts";
import { copyDirectory } from "../../support/copy-directory.ts";
import { importNext, nextFormat, steppableClock } from "../../support/next-version.ts";
import { suite } from "../../support/suite.ts";

const test = suite("format upgrades");
const stores = new Stores(test);
const next = await importNext<typeof Package>("index.js");
const versionError = { code: "KRON_DATA_VERSION", hint: /a newer version of Kron wrote it/ };

/**
 * Starts the next version on this version's data. `wake` resolves once its engine has woken up and committed any
 * pending decisions.
 */
async function startNext(options: Package.KronOptions) {
  const previous = new Kron({ ...options, logger: quiet });
  await previous.start();
  await previous.shutdown();

  const { clock, stepClock } = steppableClock();
  const upgrades: unknown[] = [];
  const info = (fields: { format?: number }): void =>
    void (fields.format !== undefined && upgrades.push(fields.format));
  const runtime = new next.Kron({ ...options, clock, logger: { ...quiet, info } });
  await runtime.start();
  let count = 0;
  const wake = async (): Promise<void> => {
    count += 1;
    await new Promise<void>((resolve) => void runtime.schedule(`wake-${count}`, { after: 20 }, () => resolve()));
  };
  return { runtime, upgrades, stepClock, wake };
}

/** Asserts that `start()` and `commands` all reject the directory without modifying it. */
async function checkRejected(dataDir: string, commands: readonly string[]): Promise<void> {
  const files = (): unknown =>
    readdirSync(dataDir)
      .filter((name) => /^kron\.(aof|sync|snapshot)/.test(name))
      .map((name) => [name, readFileSync(join(dataDir, name))]);
  const before = files();
  await rejects(new Kron({ dataDir, logger: quiet }).start(), versionError);
  for (const command of commands) {
    const args = command.split(" ").map((word) => (word === "FILE" ? join(scratchDirectory(), "file") : word));
    const { exitCode, stderr } = kron([...args, "--data-dir", dataDir]);
    strictEqual(exitCode, 1, `${command}: ${stderr}`);
    match(stderr, /This version of Kron can't read .*\nhint: .*a newer version of Kron wrote it/, command);
  }
  deepEqual(files(), before);
}

function copyOf(dataDir: string): string {
  const copy = join(scratchDirectory(), "data");
  copyDirectory(dataDir, copy);
  chmodSync(copy, 0o700);
  return copy;
}

test("upgrades the format only once every attached app supports it, after which older versions reject the data", async () => {
  const dataDir = scratchDirectory();
  const { runtime, upgrades, stepClock, wake } = await startNext({ dataDir });
  await wake();
  deepEqual(upgrades, [], "other processes may still connect");
  const older = new Kron({ dataDir, logger: quiet });
  await older.start({ attach: true });
  stepClock();
  await wake();
  deepEqual(upgrades, [], "the attached app could become the leader");
  await older.shutdown();
  await until(() => wake().then(() => upgrades.length > 0), "the format is upgraded");
  deepEqual(upgrades, [nextFormat]);
  await runtime.shutdown();

  const snapshot = "kron.snapshot.pages";
  const commands = [
    "doctor",
    "journal verify",
    "journal repair --accept-loss",
    "journal compact",
    "backup FILE",
    "timer list",
  ];
  await checkRejected(dataDir, commands);
  const restored = kron(["restore", join(dataDir, snapshot), "--data-dir", join(scratchDirectory(), "data")]);
  match(restored.stderr, /hint: .*a newer version of Kron wrote it/);
  const damaged = copyOf(dataDir);
  appendFileSync(join(damaged, snapshot), "damage");
  await checkRejected(damaged, []);
  const journalOnly = copyOf(dataDir);
  rmSync(join(journalOnly, snapshot));
  await checkRejected(journalOnly, [...commands, "journal dump"]);
});

test("an older version can reopen a directory until its format is upgraded", async () => {
  const dataDir = scratchDirectory();
  const { runtime } = await startNext({ dataDir });
  await runtime.schedule("kept", { every: "1h", task: "any" });
  await runtime.shutdown();
  const older = new Kron({ dataDir, logger: quiet });
  await older.start();
  strictEqual((await older.list()).length, 1);
  await older.shutdown();
});

test("a new log starts at the newest format", async () => {
  const dataDir = scratchDirectory();
  const runtime = new next.Kron({ dataDir, logger: quiet });
  await runtime.start();
  await runtime.shutdown();

  await checkRejected(dataDir, []);
});

test("a record with an extra field is rejected as a newer format, not as corruption", async () => {
  const dataDir = scratchDirectory();
  const opened = open(nodeDisk, { directory: dataDir });
  opened.journal.propose(rawEntry(1, [Kind.RUNTIME_STARTED, "boot", 0, "", 0, "new"]));
  await opened.journal.drain();
  await opened.journal.close();
  await checkRejected(dataDir, ["doctor", "journal repair --accept-loss", "timer list"]);
});

test.skipRest(postgresMissing);

test("an older version rejects a store with a newer format without writing to it", async () => {
  const make = stores.createFactory();
  const { runtime, upgrades, stepClock, wake } = await startNext({
    store: { url: stores.url, schema: stores.schema, lease: "1h" },
  });
  const older = make();
  await older.start();
  stepClock();
  await wake();
  deepEqual(upgrades, [], "the other process could become the leader");
  await older.shutdown();
  await until(() => wake().then(() => upgrades.length > 0), "the format is upgraded");
  await runtime.shutdown();
  const lastPosition = async () => (await stores.pool.query(`select max(last) from "${stores.schema}".log`)).rows;
  const before = await lastPosition();
  await rejects(make().start(), versionError);
  deepEqual(await lastPosition(), before);
  await stores.pool.query(`update "${stores.schema}".store set version = version + 1`);
  await rejects(make().start(), versionError);
});

test.run();
