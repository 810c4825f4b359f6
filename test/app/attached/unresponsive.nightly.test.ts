/** Remote apps that are CPU-bound or suspended, and database outages. These tests wait for real leases to expire. */

import { spawn } from "node:child_process";
import { existsSync, mkdirSync, readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { fileURLToPath } from "node:url";
import { equal, is } from "uvu/assert";
import { until } from "../../../scripts/harness/deadline.ts";
import { PostgresServer, postgresMissing } from "../../../scripts/harness/postgres-server.ts";
import { quiet } from "../../../scripts/harness/quiet.ts";
import { appLeaseMs } from "../../../src/core/state/worker-table.ts";
import type { Kron, KronOptions } from "../../../src/index.ts";
import { LiveProcess } from "../../bin/live-process.ts";
import { createKron, freshDirectory, removeDirectories } from "../../support/runtimes.ts";
import { suite } from "../../support/suite.ts";

const test = suite("unresponsive apps");
const appPath = fileURLToPath(new URL("../remote-app.js", import.meta.url));

test.after(removeDirectories);

/**
 * Starts an app whose process `kron` can't inspect. Asserts that it keeps a run while it's CPU-bound for longer than
 * its lease, and loses one while it's suspended.
 */
async function checkBusyVersusSuspended(kron: Kron, options: KronOptions, start: object): Promise<void> {
  const args = [appPath, JSON.stringify(options), JSON.stringify(start)];
  const app = new LiveProcess(spawn(process.execPath, args, { stdio: ["ignore", "pipe", "inherit"] }));
  await app.line(/^ready$/);
  const computed = await (await kron.enqueue("compute", appLeaseMs * 1.5, { retry: false })).finished();
  is(computed.state, "completed");
  const job = await kron.enqueue("wait");
  await app.line(/^started$/);
  app.child.kill("SIGSTOP");
  kron.task("wait", () => "here");
  is((await job.finished()).result, "here");
  app.child.kill("SIGCONT");
  await app.line(/^KRON_LEASE_LOST$/);
  await app.kill();
  await kron.shutdown();
}

if (process.platform !== "linux") test.skip("apps in another container", "needs /proc");
else {
  test("an app in another container keeps its runs while CPU-bound, and loses them while suspended", async () => {
    const dataDir = freshDirectory();
    const kron = createKron({ dataDir });
    await kron.start();
    await checkBusyVersusSuspended(kron, { dataDir }, { attach: true });
  });
}

if (postgresMissing !== undefined) test.skip("apps on PostgreSQL", postgresMissing);
else {
  test("an app on PostgreSQL keeps its runs while CPU-bound, and loses them while suspended", async () => {
    const server = await PostgresServer.start("fsync=off");
    const options = { dataDir: undefined, store: server.url };
    const kron = createKron(options);
    await kron.start();
    await checkBusyVersusSuspended(kron, options, {});
    await server.remove();
  });

  test("a CPU-bound app on PostgreSQL keeps its run across a failover", async () => {
    const server = await PostgresServer.start("fsync=off");
    const options = { dataDir: undefined, store: server.url };
    const [first, second] = [createKron(options), createKron(options)];
    for (const kron of [first, second]) await kron.start();
    await server.addUserWithPassword("app", "token");
    const kinds = [{}, { poolOption: "password", store: server.url.replace("postgres@", "app:token@") }];
    const apps = kinds.map((kind) => {
      const args = [appPath, JSON.stringify({ ...options, ...kind }), "{}"];
      return new LiveProcess(spawn(process.execPath, args, { stdio: ["ignore", "pipe", "inherit"] }));
    });
    try {
      for (const app of apps) await app.line(/^ready$/);
      const jobs = await second.enqueueMany(
        kinds.map(({ poolOption = "compute" }) => ({
          task: poolOption,
          payload: appLeaseMs * 1.5,
          retry: false as const,
        })),
      );
      for (const app of apps) await app.line(/^computing$/);
      await first.shutdown();
      for (const [index, job] of jobs.entries())
        is((await job.finished()).state, "completed", kinds[index]?.poolOption);
    } finally {
      for (const app of apps) await app.kill();
      await second.shutdown();
      await server.remove();
    }
  });

  test("runs continue in every process during a database outage, and their results are recorded afterward", async () => {
    const server = await PostgresServer.start("fsync=off");
    const messages: string[] = [];
    const logger = { ...quiet, warn: (_fields: object, message: string) => void messages.push(message) };
    const instances = [0, 1].map(() =>
      createKron({ dataDir: undefined, store: { url: server.url, lease: "2s" }, allow: ["command", "module"], logger }),
    );
    const finishers = new Map<unknown, () => void>();
    const signals: AbortSignal[] = [];
    const ids = ["0 before", "1 before", "0 after", "1 after"];
    for (const [index, kron] of instances.entries()) {
      kron.task(`task${index}`, ({ timerId, signal }) => {
        signals.push(signal);
        return new Promise<void>((resolve) => void finishers.set(timerId, resolve));
      });
      await kron.start();
    }
    const [leader, follower] = instances as [Kron, Kron];
    for (const id of ids) await leader.enqueue(`task${id[0]}`, undefined, { id, retry: false });
    const directory = freshDirectory();
    mkdirSync(directory, { recursive: true });
    const [startedFile, releaseFile] = [join(directory, "started"), join(directory, "released")];
    const wait = `const fs = require("node:fs");
      fs.appendFileSync(${JSON.stringify(startedFile)}, "x");
      const waited = new Promise((resolve) => { const poll = () => fs.existsSync(${JSON.stringify(releaseFile)}) ? resolve("done") : setTimeout(poll, 20); poll(); });`;
    writeFileSync(join(directory, "job.cjs"), `module.exports = () => { ${wait} return waited; };`);
    const targets = {
      command: { command: [process.execPath, "-e", wait] },
      module: { module: join(directory, "job.cjs") },
    };
    for (const [id, target] of Object.entries(targets))
      await leader.schedule(id, { after: 0, retry: false, ...target });
    await until(
      () => finishers.size === ids.length && existsSync(startedFile) && readFileSync(startedFile, "utf8") === "xx",
      "all runs have started",
    );
    await server.stop();
    await until(
      () => messages.some((message) => message.includes("no longer the leader")),
      "the leader has lost its lease",
    );
    for (const id of ids.slice(0, 2)) finishers.get(id)?.();
    await server.restart();
    for (const id of ids.slice(0, 2)) is((await follower.jobs.finished(id)).state, "completed", id);
    for (const id of ids.slice(2)) finishers.get(id)?.();
    writeFileSync(releaseFile, "");
    for (const id of [...ids.slice(2), ...Object.keys(targets)])
      is((await follower.jobs.finished(id)).state, "completed", id);
    equal(
      signals.map(({ aborted }) => aborted),
      ids.map(() => false),
    );
    for (const kron of instances) await kron.shutdown();
    await server.remove();
  });
}

test.run();
