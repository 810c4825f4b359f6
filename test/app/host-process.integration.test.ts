/** Kron shares a process with its app, and neither may change how the other behaves through a flag or a preload. */

import assert from "node:assert/strict";
import { execFile } from "node:child_process";
import { mkdirSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { pathToFileURL } from "node:url";
import { promisify } from "node:util";
import { repositoryPath } from "../../scripts/harness/repository-path.ts";
import { freshDirectory, removeDirectories } from "../support/runtimes.ts";
import { suite } from "../support/suite.ts";

const test = suite("the host process");
test.after(removeDirectories);

const library = pathToFileURL(repositoryPath("dist/lib/index.js")).href;

/** Runs `app`, which has `Kron` in scope and returns its findings. */
async function runApp(app: string, nodeOptions: string, files: Record<string, string> = {}): Promise<unknown> {
  const cwd = freshDirectory();
  mkdirSync(cwd, { recursive: true });
  const main = `import { Kron } from "${library}";
    console.log(JSON.stringify(await (async () => { ${app} })()));
    process.exit(0);`;
  for (const [name, text] of Object.entries({ ...files, "app.mjs": main })) writeFileSync(join(cwd, name), text);

  const options = { cwd, env: { ...process.env, NODE_OPTIONS: nodeOptions }, timeout: 50_000 };
  const { stdout } = await promisify(execFile)(process.execPath, ["app.mjs"], { ...options, killSignal: "SIGKILL" });
  return JSON.parse(stdout);
}

test("a preload only runs in the app, so its timer and server can't hang or crash an LMDB checkpoint", async () => {
  const telemetry = `
    const { appendFileSync } = require("node:fs");
    appendFileSync("loads", "x");
    setInterval(() => undefined, 15_000);
    require("node:net").createServer().listen("telemetry.sock");`;
  const app = `
    const counts = [];
    for (let round = 0; round < 2; round++) {
      const kron = new Kron({ dataDir: "data", snapshot: "lmdb", logger: false });
      await kron.start();
      await kron.enqueue("mail", {}, { after: "1d" });
      await kron.checkpoint();
      counts.push(await kron.jobs.count());
      await kron.shutdown();
    }
    return [counts, process.getBuiltinModule("node:fs").readFileSync("loads", "utf8")];`;

  assert.deepEqual(await runApp(app, "--require ./telemetry.cjs", { "telemetry.cjs": telemetry }), [[1, 2], "x"]);
});

test("the check that finds a syntax error's line skips the preloads", async () => {
  const app = `
    const kron = new Kron({ dataDir: "data", logger: false });
    const task = kron.task("broken", { module: "./broken.mjs", maxAttempts: 1 });
    const error = await kron.start().then(async () => (await task.enqueue()).result()).catch((each) => each);
    await kron.shutdown();
    return /line \\d+/.exec(error.message)?.[0] ?? error.message;`;
  const files = {
    "preload.cjs": 'if (process.execArgv.includes("--check")) process.exit();',
    "broken.mjs": "export default () => {\n  const = 1;\n};",
  };

  assert.equal(await runApp(app, "-r ./preload.cjs", files), "line 2");
});

test("a thread that shares the environment skips the preloads, but leaves them for the programs that it starts", async () => {
  const module = pathToFileURL(repositoryPath("dist/src/system/process/own-thread.js")).href;
  const app = `
    const { SHARE_ENV } = await import("node:worker_threads");
    const { startOwnThread } = await import("${module}");
    const thread = startOwnThread("./thread.cjs", { env: SHARE_ENV });
    thread.postMessage("report");
    return await new Promise((resolve) => thread.once("message", resolve));`;
  const files = {
    "preload.cjs": "globalThis.isPreloaded = true;",
    "thread.cjs": `const { parentPort } = require("node:worker_threads");
      parentPort.once("message", () => parentPort.postMessage([globalThis.isPreloaded ?? false, process.env.NODE_OPTIONS]));`,
  };

  assert.deepEqual(await runApp(app, "-r ./preload.cjs", files), [false, "-r ./preload.cjs"]);
});

for (const flag of ["--max-old-space-size=1024", "--max-old-space-size-percentage=50"]) {
  test(`maxHeap holds under ${flag}, which still applies to every other thread`, async () => {
    const limit = `export default () => Math.round(process.getBuiltinModule("node:v8").getHeapStatistics().heap_size_limit / 2 ** 20);`;
    const app = `
      const module = new URL("./limit.mjs", import.meta.url);
      const kron = new Kron({ dataDir: "data", logger: false });
      const tasks = [kron.task("limited", { module, maxHeap: "64MB" }), kron.task("free", { module })];
      await kron.start();
      const limits = [];
      for (const task of tasks) limits.push(await (await task.enqueue()).result());
      await kron.shutdown();
      return [...limits, (await import(module)).default()];`;

    const [limited, free, own] = (await runApp(app, flag, { "limit.mjs": limit })) as [number, number, number];
    assert.ok(limited < 100, `${limited} MB`);
    assert.ok(Math.abs(free - own) < 200, `${free} and ${own} MB`);
  });
}

/** Attaches to a leader in another process, which `leader.kill` can suspend. */
const attach = `
  const leader = process.getBuiltinModule("node:child_process").fork("leader.mjs", { env: {}, stdio: "ignore" });
  await new Promise((resolve) => leader.once("message", resolve));
  const kron = new Kron({ dataDir: "data", logger: false });
  await kron.start({ attach: true });
  const outcomes = {};
  const note = (outcome) => void (outcomes[outcome] = (outcomes[outcome] ?? 0) + 1);
  const enqueue = (at) => kron.enqueue("mail", at, { id: "mail-" + at }).then(() => note("resolved"), ({ code }) => note(code));`;
const leader = {
  "leader.mjs": `import { Kron } from "${library}";
    process.on("disconnect", () => process.exit());
    await new Kron({ dataDir: "data", logger: false }).start();
    process.send("ready");`,
};

test("calls to a stalled leader are refused before they exhaust the heap", async () => {
  const app = `${attach}
    const calls = [];
    leader.kill("SIGSTOP");
    // This process may not live to resume it.
    process.getBuiltinModule("node:child_process").spawn("sh", ["-c", "cat; kill -CONT " + leader.pid]).unref();
    while (outcomes.KRON_TOO_MANY_WRITES === undefined) {
      for (let left = 500; left > 0; left--) calls.push(enqueue(calls.length));
      await new Promise(setImmediate);
    }
    leader.kill("SIGCONT");
    await Promise.all(calls);
    await enqueue("later");
    return [Object.keys(outcomes).sort(), outcomes.resolved - (await kron.jobs.count())];`;

  assert.deepEqual(await runApp(app, "--max-old-space-size=64", leader), [["KRON_TOO_MANY_WRITES", "resolved"], 0]);
});

test("an app that one job blocks keeps the jobs beside it, which haven't begun to time out", async () => {
  const app = `${attach}
    const calls = [];
    kron.task("render", () => void calls.push(Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, 7_000)));
    kron.task("ping", { timeout: "500ms", grace: 0, maxAttempts: 1 }, () => void calls.push("ping"));
    const jobs = await kron.enqueueMany(["ping", "render", "ping", "ping", "ping"].map((task) => ({ task })));
    const results = await Promise.all(jobs.map((job) => job.finished()));
    return [[...new Set(results.map(({ state }) => state))], calls.length];`;

  assert.deepEqual(await runApp(app, "", leader), [["completed"], 5]);
});

test("a Promise.all that fits in the heap isn't refused, however many calls it has", async () => {
  const app = `${attach}
    await Promise.all(Array.from({ length: 20_000 }, (_, at) => enqueue(at)));
    return outcomes;`;

  assert.deepEqual(await runApp(app, "--max-old-space-size=256", leader), { resolved: 20_000 });
});

test("when a handler blocks an app past its timeout, the jobs that weren't called yet run once, with their only attempt", async () => {
  const app = `${attach}
    const calls = [];
    kron.task("stuck", { timeout: "100ms", grace: "100ms", maxAttempts: 1 }, () => {
      process.getBuiltinModule("node:child_process").execFileSync(process.execPath, ["wait.mjs"]);
    });
    kron.task("ping", { maxAttempts: 1 }, ({ jobId }) => void calls.push(jobId));
    const ids = ["a", "b", "c"];
    await kron.enqueueMany([{ task: "stuck", id: "stuck" }, ...ids.map((id) => ({ task: "ping", id }))]);
    for (const id of ids) await kron.jobs.finished(id);
    return [calls.sort(), await kron.jobs.count({ task: "ping", state: "completed" })];`;
  const wait = `import { Kron } from "${library}";
    const kron = new Kron({ dataDir: "data", logger: false });
    await kron.start({ attach: true });
    await kron.jobs.finished("stuck");
    await kron.shutdown();`;

  assert.deepEqual(await runApp(app, "", { ...leader, "wait.mjs": wait }), [["a", "b", "c"], 3]);
});

test.run();
