/**
 * Every command either works with `--store`, with and without a leader, or says that it doesn't. None may touch a data
 * directory.
 */

import { existsSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { equal, is, match, ok } from "uvu/assert";
import { ExitCode } from "../../bin/exit-codes.ts";
import { PostgresServer, postgresMissing } from "../../scripts/harness/postgres-server.ts";
import { kron, kronJson, scratchDirectory } from "../bin/command-line.ts";
import { allCommands, resolveCommand } from "../bin/command-tree.ts";
import { KronProcess } from "../bin/kron-process.ts";
import { createKron } from "../support/runtimes.ts";
import { suite } from "../support/suite.ts";

const test = suite("postgres: every command");
const { OK, USAGE, NOT_FOUND, UNREACHABLE } = ExitCode;
const scratch = scratchDirectory();
const unusedDataDir = join(scratch, ".kron");
const env = { KRON_HOME: unusedDataDir };
const yearly = { cron: "0 0 1 1 *", task: "water" };
let server: PostgresServer;

function writeFile(name: string, content: string): string {
  writeFileSync(join(scratch, name), content);
  return join(scratch, name);
}

function writeConfig(name: string, timers: object): string {
  return writeFile(`${name}.json`, JSON.stringify({ name, timers }));
}

function createStore(schema: string): string {
  const store = `${server.url}?schema=${schema}`;
  kronJson(["store", "migrate", "--store", store]);
  return store;
}

async function startLeader(store: string, config = writeConfig("empty", {})): Promise<KronProcess> {
  const leader = new KronProcess(["runtime", "start", "--config", config, "--store", store, "--allow", "command"], {
    env,
  });
  await leader.waitForStderr(/Kron is ready/);
  return leader;
}

async function stop(process: KronProcess): Promise<void> {
  process.child.kill("SIGTERM");
  await process.exited();
}

/** Runs a command that must succeed, and returns its output. */
function run(store: string, ...args: readonly string[]): string {
  const { exitCode, stdout, stderr } = kron(["--store", store, ...args], env);
  is(exitCode, OK, `kron ${args.join(" ")}: ${stderr}`);
  return stdout;
}

function activeIds(store: string): string[] {
  const { timers } = JSON.parse(run(store, "timer", "list", "--json")) as { timers: { id: string; state: string }[] };
  return timers.filter(({ state }) => state !== "cancelled").map(({ id }) => id);
}

const exported = '{"kind":"export","format":1}\n{"kind":"timer","id":"imported","options":{"every":"1h"}}';

/** In order: the command line, and its exit codes with and without a leader. Both default to 0. */
const supported: readonly (readonly [line: string, withLeader?: number, withoutLeader?: number])[] = [
  ["timer add probe --every 1h -- true"],
  ["timer update probe --timeout 1m"],
  ["timer list"],
  ["timer status probe"],
  ["timer next probe"],
  ["timer trigger probe --wait", OK, UNREACHABLE],
  ["timer history probe"],
  ["timer pause probe"],
  ["timer resume probe"],
  ["search probe"],
  ["timer logs probe"],
  ["timer cancel probe"],
  ["timer remove probe"],
  ["enqueue water --id fern"],
  ...["list", "count", "status fern", "history fern", "logs fern", "update fern --priority 1", "signal fern rain"].map(
    (line) => [`job ${line}`] as const,
  ),
  ["job retry --task water", OK, UNREACHABLE],
  ...["pause", "resume", "promote", "prioritize", "dismiss", "cancel"].map(
    (verb) => [`job ${verb} --task water`] as const,
  ),
  // It has been cancelled.
  ["job watch fern", ExitCode.FAILURE, ExitCode.FAILURE],
  ["job remove --task water"],
  ["enqueue water"],
  ["timer dismiss --queue water"],
  ["queue pause water"],
  ["queue resume water"],
  ["queue update water --concurrency 2"],
  ["queue list"],
  ["queue clear water"],
  ["task list", OK, UNREACHABLE],
  ["pause --all"],
  ["resume --all"],
  ["explain @daily"],
  ["events"],
  ["status"],
  [`config print --config ${writeConfig("synced", { synced: yearly })}`],
  [`sync --config ${writeConfig("synced", { synced: yearly })}`],
  ["notify test", NOT_FOUND, NOT_FOUND],
  ["health", OK, ExitCode.UNHEALTHY],
  ["doctor"],
  ["migrate"],
  ["journal verify"],
  ["journal dump"],
  ["journal compact", OK, UNREACHABLE],
  [`backup ${join(scratch, "backup")} --force`],
  ["export --history"],
  [`import ${writeFile("export.jsonl", exported)}`],
  [`import crontab ${writeFile("crontab", "0 0 1 1 * true\n")}`],
  ["store status"],
  ["store check"],
  ["store migrate"],
  ["token create ci --role reader"],
  ["token list"],
  ["token revoke ci"],
  ["completion bash"],
  ["completion zsh"],
  ["completion fish"],
  ["runtime status", OK, UNREACHABLE],
  ["runtime trust-clock", OK, UNREACHABLE],
  ["runtime shutdown", OK, UNREACHABLE],
];

const unsupported = [
  ...["cluster status", "cluster join localhost:1", "cluster transfer 2", "cluster leave"],
  ...["worker start tasks.js", "journal repair"],
];

/** These keep running, or need an empty store or a service, and have tests of their own. `help` opens nothing. */
const testedElsewhere = [
  ...["runtime start", "tui", "ui", "mcp", "restore", "help"],
  ...["supervise", "dev", "reload", "restart", "logs", "install-service"],
  ...["server start", "server status", "server shutdown", "audit verify", "audit tail", "audit query"],
].map((command) => `kron ${command}`);

test.skipRest(postgresMissing);

test.before(async () => {
  server = await PostgresServer.start();
});
test.after(() => server.remove());

test("this file covers every command", () => {
  const lines = [...supported.map(([line]) => line), ...unsupported];
  const covered = new Set([...lines.map((line) => resolveCommand(line.split(" "))), ...testedElsewhere]);
  const missing = [...allCommands()].filter(([path, { commands }]) => commands.length === 0 && !covered.has(path));
  equal(
    missing.map(([path]) => path),
    [],
  );
});

test("KRON_STORE stands in for --store, unless a flag overrides it", () => {
  const withStore = { ...env, KRON_STORE: server.url };
  is(kron(["store", "migrate"], withStore).exitCode, OK);
  is(JSON.parse(kron(["timer", "list", "--json"], withStore).stdout).dataDir, null);
  is(kron(["timer", "list", "--data-dir", join(scratch, "missing")], withStore).exitCode, NOT_FOUND);
  is(kron(["journal", "repair"], withStore).exitCode, USAGE);

  const { stderr } = kron(["timer", "list", "--json", "--data-dir", join(scratch, "missing")], withStore);
  is(/^note: KRON_STORE/m.test(stderr), true, stderr);
});

test("commands that don't support --store reject it", () => {
  for (const line of unsupported) {
    const { exitCode, stderr } = kron(["--store", server.url, ...line.split(" ")], env);
    equal([line, exitCode, stderr.includes("--store")], [line, USAGE, true], stderr);
  }
});

for (const hasLeader of [true, false]) {
  const mode = hasLeader ? "with a leader" : "without a leader";
  const open = async (name: string) => {
    const store = createStore(`${name}_${hasLeader}`);
    return { store, leader: hasLeader ? await startLeader(store) : undefined };
  };

  test(`the other commands work ${mode}`, async () => {
    const { store, leader } = await open("all");
    for (const [line, withLeader = OK, withoutLeader = OK] of supported) {
      const { exitCode, stderr } = kron(["--store", store, ...line.split(" ")], env);
      is(exitCode, hasLeader ? withLeader : withoutLeader, `kron ${line}: ${stderr}`);
      ok(!existsSync(unusedDataDir), `kron ${line} created a data directory`);
    }
    await leader?.exited();
    is(kronJson(["timer", "list", "--store", store]).dataDir, null);
  });

  test(`sync --prune cancels a timer that an earlier sync declared, ${mode}`, async () => {
    const { store, leader } = await open("sync");
    run(store, "sync", "--config", writeConfig("house", { a: yearly, b: yearly }));
    equal(activeIds(store), ["a", "b"]);
    const smaller = writeConfig("house", { a: yearly });
    run(store, "sync", "--config", smaller, "--prune", "--dry-run");
    equal(activeIds(store), ["a", "b"]);
    run(store, "sync", "--config", smaller, "--prune");
    equal(activeIds(store), ["a"]);
    if (leader !== undefined) await stop(leader);
  });

  test(`import crontab drops a timer from an earlier import only with --prune, ${mode}`, async () => {
    const { store, leader } = await open("crontab");
    run(store, "import", "crontab", writeFile("pruned", "0 0 1 1 * echo one\n0 0 2 1 * echo two\n"));
    run(store, "import", "crontab", writeFile("pruned", "0 0 1 1 * echo one\n"));
    is(activeIds(store).length, 2);
    run(store, "import", "crontab", writeFile("pruned", "0 0 1 1 * echo one\n"), "--prune");
    is(activeIds(store).length, 1);
    if (leader !== undefined) await stop(leader);
  });
}

test("sync --prune cancels a timer that runtime start declared", async () => {
  const store = createStore("declared");
  await stop(await startLeader(store, writeConfig("garden", { a: yearly, b: yearly })));
  run(store, "sync", "--config", writeConfig("garden", { a: yearly }), "--prune");
  equal(activeIds(store), ["a"]);
  ok(!existsSync(unusedDataDir));
});

test("run logs streams a run's output from the leader", async () => {
  const store = createStore("output");
  const leader = await startLeader(store);
  const gate = join(scratch, "gate");
  const script = `echo soil is dry; until [ -e ${gate} ]; do sleep 0.05; done; echo watered`;
  run(store, "timer", "add", "probe", "--after", "0", "--", "sh", "-c", script);
  const follower = new KronProcess(["timer", "logs", "probe", "-f", "--store", store]);
  await follower.waitForStdout(/(soil is dry)/);
  writeFileSync(gate, "");
  is((await follower.exited()).exitCode, OK);
  match(follower.stdout, "soil is dry\nwatered\n");
  match(run(store, "timer", "logs", "probe"), "soil is dry\nwatered\n");
  await stop(leader);
  match(run(store, "timer", "logs", "probe"), "leader");
});

test("doctor, search and backup see rows from both before and after the latest snapshot", async () => {
  const store = createStore("snapshot");
  const app = createKron({ dataDir: undefined, store });
  app.task("water", () => undefined);
  await app.start();
  await (await app.enqueue("water", null, { id: "before" })).finished();
  await app.checkpoint();
  await (await app.enqueue("water", null, { id: "after" })).finished();
  await app.shutdown();
  const finishedIds = (...location: readonly string[]): string[] => {
    const { items } = kronJson(["search", "succeeded", ...location]) as { items: { timerId: string }[] };
    return items.map(({ timerId }) => timerId);
  };
  equal(finishedIds("--store", store), ["after", "before"]);
  const { start, history } = kronJson(["doctor", "--store", store]) as Record<string, Record<string, unknown>>;
  equal([start?.from, history?.rows, history?.missing], ["snapshot", 2, 0]);
  const [file, restored] = [join(scratch, "snapshot.backup"), join(scratch, "restored")];
  run(store, "backup", file);
  kronJson(["restore", file, "--data-dir", restored]);
  equal(finishedIds("--data-dir", restored), ["after", "before"]);
  kronJson(["doctor", "--data-dir", restored]);
});

test.run();
