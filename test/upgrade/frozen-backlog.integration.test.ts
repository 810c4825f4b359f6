/**
 * Runs each release's backlog: a third in its own format, a third after the upgrade, and a third after a restart. It
 * upgrades to one format past this build's, so that this build's own data goes through an upgrade too.
 */

import assert from "node:assert/strict";
import { readFileSync, rmSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { pathToFileURL } from "node:url";
import { until } from "../../scripts/harness/deadline.ts";
import { PostgresServer, postgresMissing } from "../../scripts/harness/postgres-server.ts";
import { quiet } from "../../scripts/harness/quiet.ts";
import { maxFormat } from "../../src/core/model/format.ts";
import type { Kron, KronOptions } from "../../src/index.ts";
import { freshDirectory } from "../support/runtimes.ts";
import { suite } from "../support/suite.ts";
import { freezeDirectoryBacklogs, freezeStoreBacklog } from "./freeze-backlog.ts";
import { instancesIn, type Library, runStage } from "./frozen-backlog.ts";
import { frozenOptions } from "./frozen-data.ts";
import { listReleases, loadDirectory } from "./frozen-files.ts";
import { createPatchedBuild, runPatchedCli } from "./patched-build.ts";

const test = suite("backlogs from earlier releases");
const thisBuildPath = freshDirectory();
const releases = listReleases(thisBuildPath);
await freezeDirectoryBacklogs(thisBuildPath);
if (!postgresMissing) await freezeStoreBacklog(thisBuildPath);

// This build upgrades the format once a file exists, instead of after a minute. A file reaches the engine's thread too.
const upgradeSwitch = `${freshDirectory()}.upgrade`;
const isSwitchOff = `!process.getBuiltinModule("fs").existsSync(${JSON.stringify(upgradeSwitch)})`;
const build = createPatchedBuild([
  [/var maxFormat = \d+;/, `var maxFormat = ${maxFormat + 1};`],
  [/if \(state\.format === maxFormat(?= \|\| monotonicMs)/, `$& || ${isSwitchOff}`],
  [/var formatUpgradeDelayMs = .*;/, "var formatUpgradeDelayMs = 1000;"],
]);
const library: Library = await import(pathToFileURL(join(build, "index.js")).href);

async function runBacklog(deployment: readonly KronOptions[]): Promise<void> {
  const hasOutbox = deployment.some(({ store }) => store !== undefined);
  let format: number | undefined;
  const info = (fields: { format?: number }): void => {
    format = fields.format ?? format;
  };

  const whileRunning = async (use: (instances: readonly Kron[]) => Promise<void>): Promise<void> => {
    const instances = deployment.map(
      (own) => new library.Kron({ ...frozenOptions, ...own, logger: { ...quiet, info } }),
    );
    try {
      await Promise.all(instances.map((kron) => kron.start()));
      await use(instances);
    } finally {
      await Promise.all(instances.map((kron) => kron.shutdown({ drain: 0 })));
    }
  };

  rmSync(upgradeSwitch, { force: true });
  await whileRunning(async (instances) => {
    await runStage(library, instances, "opened", hasOutbox);

    writeFileSync(upgradeSwitch, "");
    await until(() => format === maxFormat + 1, "the format is upgraded");
    await runStage(library, instances, "upgraded", hasOutbox);

    await instances[0]?.checkpoint();
  });
  await whileRunning((instances) => runStage(library, instances, "restarted", hasOutbox));
}

for (const { version, path } of releases) {
  for (const mode of ["directory", "cluster"] as const) {
    test(`runs every job in a ${mode} from ${version}`, async () => {
      const source = join(path, "backlog");
      const root = freshDirectory();
      loadDirectory(source, root);
      const deployment = instancesIn(root, mode);

      await runBacklog(deployment);

      for (const { dataDir } of deployment) await runPatchedCli(build, "doctor", "--data-dir", dataDir);
    });
  }
}

test.skipRest(postgresMissing);

for (const { version, path } of releases) {
  test(`runs every job in a PostgreSQL schema and its outbox from ${version}`, async () => {
    const source = join(path, "backlog");
    const server = await PostgresServer.start("fsync=off");
    const isOutboxEmpty = async (): Promise<boolean> => (await server.sql("select count(*) from kron.outbox")) === "0";
    try {
      await server.restore("kron", readFileSync(join(source, "postgres.sql"), "utf8"));
      assert.strictEqual(await isOutboxEmpty(), false);

      await runBacklog([{ store: server.url }]);

      assert.strictEqual(await isOutboxEmpty(), true);
      await runPatchedCli(build, "doctor", "--store", server.url);
    } finally {
      await server.remove();
    }
  });
}

test.run();
