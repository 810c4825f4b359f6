/** Opens the used state that each format's own release wrote. If this fails, fix the code: never regenerate the data. */

import assert from "node:assert/strict";
import { readdirSync, readFileSync } from "node:fs";
import { join } from "node:path";
import { PostgresServer, postgresMissing } from "../../scripts/harness/postgres-server.ts";
import { quiet } from "../../scripts/harness/quiet.ts";
import { minFormat } from "../../src/core/model/format.ts";
import { filesUnder } from "../support/copy-directory.ts";
import { freshDirectory } from "../support/runtimes.ts";
import { Kron, type KronOptions } from "../support/shipped.ts";
import { suite } from "../support/suite.ts";
import { assertContains, runCli } from "./frozen-data.ts";
import { loadDirectory } from "./frozen-files.ts";
import { checkFrozenPayloads } from "./frozen-payloads.ts";
import {
  clusterIn,
  defineUsedTasks,
  type Effect,
  finishUsedOutbox,
  finishUsedState,
  interruptedJobsOf,
  type Shown,
  usedOptions,
  usedStatesPath,
  viewUsedState,
} from "./used-state.ts";

const test = suite("used states");
const formats = readdirSync(usedStatesPath)
  .map((name) => Number(/^format-(\d+)$/.exec(name)?.[1]))
  .filter((format) => format >= minFormat);

const pathOf = (format: number, name = ""): string => join(usedStatesPath, `format-${format}`, name);

/** `delayedBy` depends on which handlers are running. A history entry used to repeat its job's ID as `timerId`. */
const ignoredFields = ["delayedBy", "delays", "sharedSlots", "timerId"];

function readShown(format: number, name: string): Shown {
  const text = readFileSync(pathOf(format, `${name}.json`), "utf8");
  // Format 3's release gave this reason for a cancelled job too.
  const current = text.replaceAll('"reason":"timer-cancelled"', '"reason":"requested"');
  return JSON.parse(current, (key, value) => (ignoredFields.includes(key) ? undefined : value));
}

/** Checks the state as it's first opened, and again from the snapshot that this build makes of it. Then runs its jobs. */
async function check(format: number, deployment: readonly KronOptions[], { view, tokens, effects: before }: Shown) {
  const locations = deployment.map(({ dataDir, store }) =>
    dataDir ? ["--data-dir", dataDir] : ["--store", `${store}`],
  );

  const effects: Effect[] = [];
  const whileRunning = async (use: (instances: [Kron, ...Kron[]]) => Promise<void>): Promise<void> => {
    const instances = deployment.map((own) => new Kron({ ...usedOptions, ...own })) as [Kron, ...Kron[]];
    for (const kron of instances) defineUsedTasks(kron, { format, isOld: false, effects });
    try {
      await Promise.all(instances.map((kron) => kron.start()));
      await use(instances);
    } finally {
      await Promise.all(instances.map((kron) => kron.shutdown()));
    }
  };

  await whileRunning(async (instances) => {
    for (const id of interruptedJobsOf(format)) await instances[0].jobs.finished(id);
    assertContains(await viewUsedState(instances[0], format), view, "the first view");
    for (const kron of instances) await kron.checkpoint();
  });

  await whileRunning(async (instances) => {
    assertContains(await viewUsedState(instances[0], format), view, "the second view");
    await finishUsedState(instances[0], format, { before, effects });

    if (tokens === undefined) return await finishUsedOutbox(instances[0], format);
    const listed = await runCli("token", "list", "--json", ...(locations[0] ?? []));
    assertContains(JSON.parse(listed).tokens, tokens, "tokens");
  });

  for (const location of locations) await runCli("doctor", ...location);
}

test("there's a state for every released format", () => {
  assert.deepEqual(formats.slice(0, 7), [3, 4, 5, 6, 7, 8, 9]);
});

for (const format of formats) {
  test(`format ${format}: a directory`, async () => {
    const dataDir = freshDirectory();
    loadDirectory(pathOf(format, "directory"), dataDir);
    const readFiles = () => filesUnder(dataDir).map((name) => [name, readFileSync(join(dataDir, name))]);

    // Until something is written, the old release can still open it.
    const before = readFiles();
    await runCli("doctor", "--data-dir", dataDir);
    assert.deepEqual(readFiles(), before);

    await check(format, [{ dataDir }], readShown(format, "directory"));
  });

  test(`format ${format}: a backup`, async () => {
    const dataDir = freshDirectory();
    await runCli("restore", pathOf(format, "backup.kron"), "--data-dir", dataDir, "--as-original");

    await check(format, [{ dataDir }], readShown(format, "directory"));
  });

  test(`format ${format}: a cluster`, async () => {
    const root = freshDirectory();
    loadDirectory(pathOf(format), root);

    await check(format, clusterIn(root), readShown(format, "cluster"));
  });
}

test("format 3: this version's backup of data that it has yet to upgrade", async () => {
  const [source, dataDir, backup] = [freshDirectory(), freshDirectory(), `${freshDirectory()}.kron`];
  loadDirectory(pathOf(3, "directory"), source);
  await runCli("backup", backup, "--data-dir", source);
  await runCli("restore", backup, "--data-dir", dataDir, "--as-original");

  await check(3, [{ dataDir }], readShown(3, "directory"));
});

test("format 8: the upgrade is logged once, and not for new data", async () => {
  const [dataDir, newDataDir] = [freshDirectory(), freshDirectory()];
  loadDirectory(pathOf(8, "directory"), dataDir);

  const upgrades: object[] = [];
  const info = (fields: object, message: string) => message.startsWith("Upgraded the data") && upgrades.push(fields);
  for (const each of [dataDir, dataDir, newDataDir]) {
    const kron = new Kron({ ...usedOptions, dataDir: each, logger: { ...quiet, info } });
    await kron.start();
    await kron.shutdown();
  }
  assert.deepEqual(upgrades, [{ format: 9 }]);
});

test("format 6: a payload file", async () => {
  const dataDir = freshDirectory();
  loadDirectory(pathOf(6, "payload-file/directory"), dataDir);
  await checkFrozenPayloads({ dataDir });
});

test.skipRest(postgresMissing);

async function withStore(dumpPath: string, use: (url: string) => Promise<void>): Promise<void> {
  const server = await PostgresServer.start("fsync=off");
  try {
    await server.restore("kron", readFileSync(dumpPath, "utf8"));
    await use(server.url);
  } finally {
    await server.remove();
  }
}

for (const format of formats) {
  test(`format ${format}: a store, and its outbox`, () =>
    withStore(pathOf(format, "postgres.sql"), (store) => check(format, [{ store }], readShown(format, "postgres"))));
}

test("format 6: a payload file in PostgreSQL", () =>
  withStore(pathOf(6, "payload-file/postgres.sql"), (store) => checkFrozenPayloads({ store })));

test.run();
