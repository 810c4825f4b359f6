import assert from "node:assert/strict";
import { cpSync, mkdirSync, readdirSync, utimesSync, writeFileSync } from "node:fs";
import { dirname, join } from "node:path";
import { isDeepStrictEqual } from "node:util";
import { until } from "../../../scripts/harness/deadline.ts";
import { freePort } from "../../../scripts/harness/free-port.ts";
import { quiet } from "../../../scripts/harness/quiet.ts";
import { Kind } from "../../../src/core/model/record.ts";
import { formatRunId } from "../../../src/core/model/runs/run.ts";
import { fromLoggedLimits } from "../../../src/core/policy/retention-limits.ts";
import { nodeDisk } from "../../../src/disk/node-disk.ts";
import { readJournal } from "../../../src/journal/reader.ts";
import { runLogPath } from "../../../src/output/run-log-paths.ts";
import { VirtualClock } from "../../../src/testing.ts";
import { KronProcess, kronAsync } from "../../bin/kron-process.ts";
import { allocatePeers, createNode, deploy, skipReasonOf, stopAll } from "../../support/modes.ts";
import { createKron, freshDirectory, removeDirectories } from "../../support/runtimes.ts";
import { Kron, type KronOptions } from "../../support/shipped.ts";
import { suite } from "../../support/suite.ts";

const test = suite("stored retention");
test.after(removeDirectories);

const dayMs = 86_400_000;
const options = { history: { age: "365d", size: "257MiB" }, output: { age: "90d", size: "65MiB", runs: 50 } } as const;
const raised = {
  history: { ageMs: 365 * dayMs, bytes: 257 * 2 ** 20 },
  output: { ageMs: 90 * dayMs, bytes: 65 * 2 ** 20, runs: 50 },
};

async function retentionOf(cliFlags: readonly string[]): Promise<typeof raised> {
  return JSON.parse((await kronAsync(["status", "--json", ...cliFlags])).stdout).retention;
}

/** Returns a function that runs Kron on the same data for two virtual hours, and counts a tenant's completed jobs. */
function createApp() {
  const dataDir = freshDirectory();
  const clock = new VirtualClock(Date.now());
  const run = async (given: KronOptions, use?: (kron: Kron) => Promise<unknown>): Promise<number> => {
    await using kron = createKron({ dataDir, clock, ...given });
    kron.task("bill", () => undefined);
    await kron.start();
    await use?.(kron);
    await clock.advance("2h");
    return await kron.tenant("acme").jobs.count({ state: "completed" });
  };
  return { dataDir, clock, run };
}

test("a script keeps the app's history and job IDs, until the option is lowered", async () => {
  const { clock, run } = createApp();
  const bill = (kron: Kron, id: string) => kron.tenant("acme").enqueue("bill", null, { id });
  for (const gap of ["51d", "50d", "1d"] as const) {
    await run(options, async (kron) => (await bill(kron, gap)).result());
    await clock.advance(gap);
  }

  assert.equal(await run({}), 3);
  assert.equal(await run({ history: { size: "1GiB" } }), 3);
  await run({}, async (kron) => assert.ok((await bill(kron, "51d")).isDuplicate));

  await run({ history: { age: "10d" } });
  await clock.advance("15d");
  assert.equal(await run({}), 1, "it's back to the default, since a shorter age isn't stored");
});

test("a script keeps the app's output, until the option is lowered", async () => {
  const { dataDir, run } = createApp();
  await run(options);

  const pathOf = (number: number): string => runLogPath(dataDir, "report", formatRunId(number));
  const directory = dirname(pathOf(1));
  const lastMonth = new Date(Date.now() - 30 * dayMs);
  mkdirSync(directory, { recursive: true });
  for (let number = 1; number <= 30; number++) {
    writeFileSync(pathOf(number), "Done\n");
    utimesSync(pathOf(number), lastMonth, lastMonth);
  }

  // Output is only pruned once a command or module has run.
  const runCommand = async (kron: Kron): Promise<void> => {
    await kron.schedule("version", { every: "365d", command: [process.execPath, "--version"] });
    await (await kron.timers.trigger("version")).finished();
  };
  await run({}, runCommand);
  assert.equal(readdirSync(directory).length, 30);
  await run({ output: { runs: 5 } }, runCommand);
  assert.equal(readdirSync(directory).length, 5);
});

test("survives an offline compaction, a backup, and a restore", async () => {
  const { dataDir, run } = createApp();
  await run(options);

  const backup = `${freshDirectory()}.bak`;
  const restored = freshDirectory();
  assert.equal((await kronAsync(["journal", "compact", "--data-dir", dataDir])).exitCode, 0);
  assert.equal((await kronAsync(["backup", backup, "--data-dir", dataDir])).exitCode, 0);
  assert.equal((await kronAsync(["restore", backup, "--data-dir", restored])).exitCode, 0);

  await using script = createKron({ dataDir: restored });
  await script.start();
  assert.match((await kronAsync(["status", "--data-dir", restored])).stdout, /365d, up to 257.*\n.*90d.* 50 runs/);
});

test("an attached app can't lower a limit, or override the scheduler's", async () => {
  const dataDir = freshDirectory();
  await using leader = createKron({ dataDir, output: { runs: 3 } });
  await leader.start();
  for (const given of [options, { history: { age: "60d" }, output: { age: "1h" } }] as const) {
    await using app = createKron({ dataDir, ...given });
    await app.start({ attach: true });
  }

  assert.deepEqual(await retentionOf(["--data-dir", dataDir]), { ...raised, output: { ...raised.output, runs: 3 } });
});

test("a server keeps its --audit-size", async () => {
  const dataDir = freshDirectory();
  for (const flags of [["--audit-size", "2GiB"], []]) {
    const url = `http://127.0.0.1:${await freePort()}`;
    const server = new KronProcess(["server", "start", "--http", new URL(url).host, "--data-dir", dataDir, ...flags]);
    try {
      await until(() => fetch(url, { method: "HEAD" }).then(Boolean, () => false), "the server is listening");
    } finally {
      server.child.kill("SIGTERM");
      await server.exited();
    }
  }

  const logged: number[] = [];
  readJournal(dataDir, nodeDisk, (_index, _term, [, ...records]) => {
    for (const record of records)
      if (record[0] === Kind.RETENTION_SET) logged.push(fromLoggedLimits(record[1]).auditBytes);
  });
  assert.deepEqual(logged, [2 ** 31]);
});

test("every node of a cluster keeps its limits", async () => {
  const peers = await allocatePeers("n1", "n2");
  const members = Object.keys(peers).map((id) => ({ id, dataDir: freshDirectory() }));
  for (const given of [options, {}]) {
    const nodes = members.map(({ id, dataDir }) => createNode(id, peers, { dataDir, ...given }));
    try {
      await Promise.all(nodes.map((node) => node.start()));
      for (const { dataDir } of members) assert.deepEqual(await retentionOf(["--data-dir", dataDir]), raised);
    } finally {
      await stopAll(nodes);
    }
  }
});

test("a node that never had the limits gets them from the cluster", async () => {
  const peers = await allocatePeers("n1", "n2", "n3");
  const members = Object.keys(peers).map((id) => ({ id, dataDir: freshDirectory() }));
  const nodes = members.map(({ id, dataDir }) => createNode(id, peers, { dataDir, ...(id === "n1" && options) }));
  try {
    await Promise.all(nodes.map((node) => node.start()));
    await stopAll(nodes.splice(0, 1));
    await nodes[0]?.enqueue("bill", null);
    for (const { dataDir } of members.slice(1)) assert.deepEqual(await retentionOf(["--data-dir", dataDir]), raised);
  } finally {
    await stopAll(nodes);
  }
});

test("a server that follows gives its limits to the leader", async () => {
  const servers: KronProcess[] = [];
  const start = async (...flags: string[]) => {
    const [dataDir, http, raft] = [freshDirectory(), `127.0.0.1:${await freePort()}`, `127.0.0.1:${await freePort()}`];
    const location = ["--data-dir", dataDir, "--http", http, "--raft", raft];
    servers.push(new KronProcess(["server", "start", ...location, "--cluster-token", "t".repeat(32), ...flags]));
    await until(() => fetch(`http://${http}`, { method: "HEAD" }).then(Boolean, () => false), "it's listening");
    return { dataDir, raft };
  };
  const config = `${freshDirectory()}.json`;
  writeFileSync(config, JSON.stringify(options));

  try {
    const leader = await start("--bootstrap");
    await start("--join", leader.raft, "--config", config);
    await until(
      async () => isDeepStrictEqual(await retentionOf(["--data-dir", leader.dataDir]), raised),
      "the leader has the follower's limits",
    );
  } finally {
    for (const { child } of servers) child.kill("SIGKILL");
    await Promise.all(servers.map((server) => server.exited()));
  }
});

test("the limits are on disk when start() resolves, and outlive a damaged prune record", async () => {
  const [dataDir, copy] = [freshDirectory(), freshDirectory()];
  await using app = createKron({ dataDir, ...options });
  await app.start();
  cpSync(dataDir, copy, { recursive: true, filter: (path) => !/\.(sock|lock)$/.test(path) });
  await app.shutdown();
  mkdirSync(join(copy, "history"), { recursive: true });
  writeFileSync(join(copy, "history", "dropped.json"), "{");

  await using script = createKron({ dataDir: copy });
  await script.start();
  assert.deepEqual(await retentionOf(["--data-dir", copy]), raised);
});

for (const mode of ["supervised", "server"] as const) {
  test(`${mode}: adopts an attached app's limits`, async () => {
    const { cliFlags, close } = await deploy(mode, options);
    assert.deepEqual(await retentionOf(cliFlags).finally(close), raised);
  });
}

test.skipRest(skipReasonOf("postgres leader"));
test("postgres: stores a follower's limits for the next leader", async () => {
  const { kron, storage, cliFlags, close } = await deploy("postgres leader");
  try {
    await using app = new Kron({ ...storage, ...options, logger: quiet });
    await app.start();
    await stopAll([app, kron]);

    await using script = new Kron({ ...storage, logger: quiet });
    await script.start();
    assert.deepEqual(await retentionOf(cliFlags), raised);
  } finally {
    await close();
  }
});

test.run();
