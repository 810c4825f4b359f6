/**
 * A smoke test of a developer's first hour with Kron, for Bun, Deno, and Windows.
 *
 * `scripts/platforms.mjs` runs it in a directory where the package is installed, and it doesn't need a shell.
 * `TEST_PLATFORM_PROGRAM` is a JSON array with the command that runs a script. It defaults to the current Node.js.
 */

import { type ChildProcess, spawn } from "node:child_process";
import { once } from "node:events";
import { mkdtempSync, readdirSync, readFileSync, writeFileSync } from "node:fs";
import { request } from "node:http";
import { basename, join, resolve } from "node:path";
import { text as textOf } from "node:stream/consumers";
import * as assert from "uvu/assert";
import { until } from "../../scripts/harness/deadline.ts";
import { freePort } from "../../scripts/harness/free-port.ts";
import { repositoryPath } from "../../scripts/harness/repository-path.ts";
import { blocksOf, hasLines, stepsOf } from "../docs/shell-session.ts";
import { suite } from "../support/suite.ts";

const test = suite("platform smoke test");

const [program = process.execPath, ...programArgs] = JSON.parse(process.env.TEST_PLATFORM_PROGRAM ?? "[]") as string[];
const kronPath = resolve("node_modules/kron-scheduler/dist/lib/kron.js");
/** LMDB's Windows binary crashes under Wine. */
const largeSnapshots = process.env.WINEPREFIX === undefined ? "lmdb" : "auto";
let directory = "";
const started: ScriptProcess[] = [];

/** A script running in the test's directory. */
class ScriptProcess {
  readonly child: ChildProcess;
  text = "";
  #hasExited = false;

  constructor(...args: readonly string[]) {
    this.child = spawn(program, [...programArgs, ...args], { cwd: directory, stdio: ["ignore", "pipe", "pipe"] });
    for (const stream of [this.child.stdout, this.child.stderr]) {
      stream?.setEncoding("utf8").on("data", (text: string) => {
        this.text += text;
      });
    }
    this.child.once("close", () => {
      this.#hasExited = true;
    });
    started.push(this);
  }

  /** Resolves once these lines have been printed, in order. `…` matches any text. */
  async prints(...lines: readonly string[]): Promise<void> {
    const what = (): string => `Expected\n${lines.join("\n")}\ngot\n${this.text}`;
    await until(() => this.#hasExited || hasLines(lines, this.text), what);
    assert.ok(hasLines(lines, this.text), what());
  }

  /** Waits for the process to exit with 0 and returns its output. */
  async succeeds(): Promise<string> {
    await until(
      () => this.#hasExited,
      () => `the process exits; its output so far:\n${this.text}`,
    );
    assert.is(this.child.exitCode, 0, this.text);
    return this.text;
  }

  async kill(): Promise<void> {
    if (this.child.kill("SIGKILL")) await once(this.child, "exit");
  }
}

function write(name: string, code: string): string {
  writeFileSync(join(directory, name), code);
  return name;
}

function kron(...args: readonly string[]): Promise<string> {
  return new ScriptProcess(kronPath, ...args).succeeds();
}

/** Starts `kron ui`, logs in with its link like a browser would, and returns the response to `query`. */
async function queryDashboard(query: string): Promise<string> {
  const ui = new ScriptProcess(kronPath, "ui", "--no-open");
  await ui.prints("…#link=…");
  const [, url, link] = /(http:\S+)#link=(\S+)/.exec(ui.text) ?? [];
  const { token } = JSON.parse(await post(`${url}?login`, { link })) as { token: string };
  return post(`${url}?${query}`, {}, { authorization: `Bearer ${token}` });
}

/** Returns the response body. Avoids `fetch`, which sets a socket option that Wine doesn't support. */
async function post(url: string, body: object, extraHeaders = {}): Promise<string> {
  const headers = { "x-kron": "1", "content-type": "application/json", ...extraHeaders };
  const [response] = await once(
    request(url, { method: "POST", headers, agent: false }).end(JSON.stringify(body)),
    "response",
  );
  return textOf(response);
}

test.beforeEach(() => {
  directory = mkdtempSync(resolve("ü test "));
});
test.afterEach(async () => {
  for (const script of started.splice(0)) await script.kill();
});

test("the quick start works", async () => {
  const page = readFileSync(repositoryPath("docs/quickstart.md"), "utf8");
  write("app.mjs", blocksOf(page, "js file=app.mjs").join(""));
  let app: ScriptProcess | undefined;
  for (const { command, output } of blocksOf(page, "console").flatMap(stepsOf)) {
    if (command === "node app.mjs &") {
      app = new ScriptProcess("app.mjs");
      await app.prints(...output);
    } else if (command === "kill -9 $!") {
      await app?.kill();
    } else if (!command.startsWith("npx kron dev ")) {
      // `kron dev` never exits, so only docs/readme.integration runs it.
      assert.match(command, /^npx kron /);
      const text = await kron(...command.split(" ").slice(2));
      assert.ok(hasLines(output, text), `${command} printed\n${text}`);
    }
  }
  await app?.succeeds();
});

test("tasks, modules, commands, and HTTP requests run, time out, appear in the history, and can be backed up", async () => {
  write("job.mjs", "export default ({ payload }) => { console.log('from a module'); return payload + 1; };");
  write("busy.mjs", "export default () => { for (;;); };");
  write("command.mjs", "console.log('from a command', process.env.KRON_TIMER_ID); process.stdin.pipe(process.stdout);");
  write("endless.mjs", "setInterval(() => undefined, 1000);");
  const app = `
    import { createServer } from "node:http";
    import { Kron } from "kron-scheduler";
    const server = createServer((request, response) => response.end("from a server")).listen(0, "127.0.0.1");
    await new Promise((resolve) => server.once("listening", resolve));
    const kron = new Kron({ snapshot: "${largeSnapshots}", logger: { debug() {}, info() {}, warn() {}, error() {} } });
    kron.task("double", ({ payload }) => payload * 2);
    await kron.start();
    const once = { timeout: "300ms", retry: { maxAttempts: 1 } };
    const timers = {
      task: { task: "double", payload: 21 },
      thread: { module: "./job.mjs", payload: 1 },
      process: { module: "./job.mjs", payload: 2, isolate: "process" },
      command: { command: ${JSON.stringify([program, ...programArgs, "command.mjs"])}, payload: "its input" },
      endless: { command: ${JSON.stringify([program, ...programArgs, "endless.mjs"])}, ...once },
      shell: { command: "echo from a shell", shell: true },
      request: { http: { url: "http://127.0.0.1:" + server.address().port } },
      busy: { module: "./busy.mjs", grace: "100ms", ...once },
    };
    await Promise.all(Object.entries(timers).map(([id, options]) => kron.schedule(id, { after: 0, ...options })));
    for (const id of Object.keys(timers)) {
      console.log(id, JSON.stringify(await kron.jobs.finished(id)));
    }
    await kron.checkpoint();
    await kron.shutdown();
    server.close();
  `;
  const text = await new ScriptProcess(write("app.mjs", app)).succeeds();
  const results = [
    `task …"result":42…`,
    `thread …"result":2…`,
    `process …"result":3…`,
    "command …from a command command…its input…",
    `endless …"state":"dead"…`,
    "shell …from a shell…",
    `request …"status":200…`,
    `busy …"state":"dead"…`,
  ];
  assert.ok(hasLines(results, text), text);
  assert.match(await kron("timer", "logs", "thread"), "from a module");
  assert.match(await kron("timer", "history", "busy"), "TIMED_OUT");
  await kron("journal", "compact");
  assert.match(await queryDashboard("call=search"), "from a command");
  await kron("backup", "my backup");
  await kron("restore", "my backup", "--data-dir", join(directory, "my copy"));
  assert.match(await kron("doctor", "--data-dir", join(directory, "my copy")), "no problems found");
});

test("a handler has no request's context, even if Kron is first loaded during a request", async () => {
  const app = `
    const user = new (require("node:async_hooks").AsyncLocalStorage)();
    user.run("alice", async () => {
      const kron = new (require("kron-scheduler").Kron)();
      const whoAmI = kron.task("who-am-i", () => user.getStore() ?? "nobody");
      await kron.start();
      console.log("ran as", await (await whoAmI.enqueue()).result());
      await kron.shutdown();
    });
  `;
  assert.match(await new ScriptProcess(write("app.cjs", app)).succeeds(), "ran as nobody");
});

test("a kill during writes and checkpoints loses no acknowledged jobs", async () => {
  const app = `
    import { Kron } from "kron-scheduler";
    const [, , snapshot] = process.argv;
    const kron = new Kron({ snapshot });
    await kron.start();
    for (let count = 1; ; count += 1) {
      await kron.schedule(snapshot + count, { task: "later", after: "1d", payload: "x".repeat(20_000) });
      console.log("confirmed", snapshot + count);
      if (count % 20 === 0) void kron.checkpoint();
    }
  `;
  const acknowledged: string[] = [];
  for (const snapshot of ["file", largeSnapshots]) {
    const writer = new ScriptProcess(write("app.mjs", app), snapshot);
    await writer.prints(`confirmed ${snapshot}100`);
    await writer.kill();
    acknowledged.push(...(writer.text.match(/(?<=confirmed )\w+(?=\n)/g) ?? []));
  }
  const listed = await kron("timer", "list", "--jsonl");
  const ids = new Set(listed.match(/(?<="id":")\w+/g));
  assert.equal(
    acknowledged.filter((id) => !ids.has(id)),
    [],
  );
  assert.match(await kron("doctor"), "no problems found");
});

if (process.platform === "win32") {
  test("startup and checkpoints wait for files that a virus scanner has open", async () => {
    const app = `
      import { Kron } from "kron-scheduler";
      import { Worker } from "node:worker_threads";
      import { once } from "node:events";
      // This flag opens the file exclusively. The thread closes it while the main thread waits.
      const scanner = \`
        import { closeSync, openSync } from "node:fs";
        import { parentPort, workerData } from "node:worker_threads";
        const file = openSync(workerData, 0x1000_0000);
        parentPort.postMessage("open");
        setTimeout(() => closeSync(file), 300);
      \`;
      const scan = (workerData) => once(new Worker(new URL("data:text/javascript," + scanner), { workerData }), "message");
      for (const name of [undefined, "kron.lock", ...process.argv.slice(2)]) {
        if (name !== undefined) await scan(".kron/" + name);
        const kron = new Kron();
        await kron.start();
        await kron.schedule(String(name), { task: "later", after: "1d" });
        await kron.checkpoint();
        await kron.shutdown();
      }
    `;
    await new ScriptProcess(write("app.mjs", app)).succeeds();
    await new ScriptProcess(
      "app.mjs",
      ...readdirSync(join(directory, ".kron")).filter((name) => /^kron\./.test(name)),
    ).succeeds();
    assert.match(await kron("doctor"), "no problems found");
  });
}

test("a second process is locked out, attaches, and becomes leader when the first is killed", async () => {
  const app = `
    import { kron } from "kron-scheduler";
    const [, , task] = process.argv;
    kron.task(task, ({ payload }) => console.log(task, "runs", payload));
    await kron.start().catch((error) => {
      console.log(error.message);
      return kron.start({ attach: true });
    });
    console.log("started");
  `;
  const first = new ScriptProcess(write("app.mjs", app), "first");
  await first.prints("started");
  const second = new ScriptProcess("app.mjs", "second");
  await second.prints(`… is already in use by process ${first.child.pid}`, "started");
  await kron("enqueue", "second", "1");
  await second.prints("second runs 1");
  await kron("timer", "add", "later", "--task", "second", "--after", "1s", "--payload", "2");
  await first.kill();
  await second.prints("second runs 2");
});

test("kron supervise recovers a web app from a crash, restarts it, and shuts it down gracefully", async () => {
  const port = await freePort();
  const app = `
    import { createServer } from "node:http";
    import { kron } from "kron-scheduler";
    kron.task("crash", ({ attempt }) => (attempt === 1 ? process.exit(1) : console.log("second attempt")));
    const server = createServer((request, response) => response.end(String(process.pid))).listen(${port}, "127.0.0.1");
    await new Promise((resolve) => server.once("listening", resolve));
    await kron.start();
    console.log("started");
    process.on("SIGTERM", () => {
      console.log("got SIGTERM");
      process.exit();
    });
  `;
  const pid = (): Promise<string> => post(`http://127.0.0.1:${port}`, {});
  const supervisor = new ScriptProcess(kronPath, "supervise", write("app.mjs", app));
  await supervisor.prints("app-0 | started");
  await kron("enqueue", "crash");
  await supervisor.prints("… second attempt");
  const before = await pid();
  await kron("restart");
  await supervisor.prints(...Array<string>(3).fill("app-0 | started"));
  assert.is.not(await pid(), before);
  await kron("runtime", "shutdown");
  assert.is((await supervisor.succeeds()).match(/got SIGTERM/g)?.length, 2, supervisor.text);
});

if (basename(program) === "bun") {
  test("Bun refuses a cluster and maxHeap", async () => {
    write("job.mjs", "export default () => 1;");
    await kron(
      "timer",
      "add",
      "stored",
      "--after",
      "1ms",
      "--module",
      "./job.mjs",
      "--max-heap",
      "64MB",
      "--max-attempts",
      "1",
    );
    const app = `
      import { Kron, kron } from "kron-scheduler";
      const report = (name, call) => Promise.try(call).catch((error) => console.log(name, error.code));
      const limited = { module: "./job.mjs", maxHeap: "64MB" };
      await report("cluster", () => new Kron({ cluster: { id: "a", peers: { a: "127.0.0.1:1" }, secret: "s".repeat(32) } }));
      await report("task", () => kron.task("a", limited));
      await kron.start();
      await report("timer", () => kron.schedule("a", { every: "1h", ...limited }));
      console.log("stored", (await kron.jobs.finished("stored")).error?.code);
      await kron.shutdown();
    `;
    const refusals = ["cluster", "task", "timer", "stored"].map((name) => `${name} KRON_PLATFORM_UNSUPPORTED`);
    await new ScriptProcess(write("app.mjs", app)).prints(...refusals);

    await new ScriptProcess(kronPath, "server", "start", "--raft", "127.0.0.1:1").prints("…can't run on Bun…");
  });

  test("on Bun, the backlog's heap limit is its memory limit", async () => {
    const app = `
      import { kron } from "kron-scheduler";
      await kron.start();
      console.log(await kron.metrics());
      await kron.shutdown();
    `;
    const metrics = await new ScriptProcess(write("app.mjs", app)).succeeds();
    const [heap, memory] = metrics.match(/(?<=^kron_backlog_limit_bytes\{resource="(heap|memory)"\} ).+/gm) ?? [];
    assert.ok(heap, metrics);
    assert.is(heap, memory);
  });

  test("on Bun, a virtual clock waits for a handler's real work", async () => {
    const app = `
      import { createTestKron } from "kron-scheduler/testing";
      const kron = await createTestKron();
      const job = await kron.task("hash", () => Bun.password.hash("secret")).enqueue(null, { after: "1h" });
      await kron.clock.advance("2h");
      console.log((await kron.jobs.get(job.id)).state);
      await kron.shutdown();
    `;
    assert.is(await new ScriptProcess(write("app.mjs", app)).succeeds(), "completed\n");
  });

  test("Bun doesn't run a module again to locate its syntax error", async () => {
    write("job.mjs", `import { appendFileSync } from "node:fs"; appendFileSync("loads", "x"); JSON.parse("{");`);
    const app = `
      import { kron } from "kron-scheduler";
      kron.task("broken", { module: "./job.mjs" });
      await kron.start().catch((error) => console.log(error.code));
    `;
    await new ScriptProcess(write("app.mjs", app)).prints("KRON_MODULE_UNUSABLE");
    assert.is(readFileSync(join(directory, "loads"), "utf8"), "x");
  });

  test("the Bun.serve recipe finishes a request that's in flight at SIGTERM", async () => {
    const port = await freePort();
    const page = readFileSync(repositoryPath("docs/operations/platforms.md"), "utf8");
    const probes = `console.log("started"); process.once("SIGTERM", () => console.log("stopping"));`;
    const app = new ScriptProcess(`--port=${port}`, write("app.mjs", [...blocksOf(page, "js"), probes].join("\n")));
    await app.prints("started");
    const slow = request(`http://127.0.0.1:${port}`, { method: "POST", headers: { expect: "100-continue" } });
    await once(slow, "continue");

    app.child.kill("SIGTERM");
    await app.prints("stopping");
    app.child.kill("SIGTERM");
    // Kron must stay up for as long as the request takes, even if the signal is repeated.
    await kron("enqueue", "welcome", "1");
    await app.prints("Welcome, 1");

    const [response] = await once(slow.end("Ada"), "response");
    const { id } = JSON.parse(await textOf(response)) as { id: string };
    await app.succeeds();
    assert.match(await kron("job", "status", id, "--json"), "Ada");
  });
}

test.run();
