import assert from "node:assert/strict";
import { spawnSync } from "node:child_process";
import { join } from "node:path";
import { until } from "../../../scripts/harness/deadline.ts";
import { postgresMissing } from "../../../scripts/harness/postgres-server.ts";
import type { ProcessView } from "../../../src/contract/results/results.ts";
import { Stores } from "../../postgres/stores.ts";
import { HookServer } from "../../support/hook-server.ts";
import { suite } from "../../support/suite.ts";
import { hasTmux, Terminal } from "../../tui/tmux.ts";
import { Machine, newStore } from "./machines.ts";

const test = suite("kron supervise on PostgreSQL", 120_000);
const stores = new Stores(test);
test.skipRest(postgresMissing);

function appWith(before = ""): string {
  return `import { kron } from "kron-scheduler";
    ${before}
    kron.task("long", ({ attempt, signal }) => {
      console.log("attempt", attempt, "in", process.pid);
      return new Promise((_, reject) => signal.addEventListener("abort", () => reject(signal.reason)));
    });
    await kron.start();`;
}

async function supervise(machine: Machine, source: string, ...flags: string[]) {
  machine.write("app.js", source);
  const supervisor = machine.start(["supervise", "app.js", ...flags]);
  await supervisor.waitForStderr(/is ready/);
  return supervisor;
}

async function instancesOf(machine: Machine): Promise<ProcessView[]> {
  const { exitCode, stdout } = await machine.run(["runtime", "status", "--json"]);
  const apps: ProcessView[] = exitCode === 0 ? JSON.parse(stdout).runtime.apps : [];
  return apps.filter(({ host }) => host !== undefined);
}

test("a reload and a shutdown affect one machine, and cost a job no attempt", async () => {
  const store = newStore(stores.url);
  await using a = new Machine("a", store);
  await using b = new Machine("b", store);
  const first = await supervise(a, appWith(), "--drain", "200ms");
  await a.run(["enqueue", "long", "--max-attempts", "1"]);
  await first.waitForStdout(/attempt/);

  assert.equal((await a.run(["reload"])).exitCode, 0);
  await first.waitForStdout(/attempt.*attempt/s);
  assert.doesNotMatch(first.stdout + first.stderr, /"level":40/);

  // Its neighbor leads, and must keep running.
  const second = await supervise(b, appWith(), "--drain", "200ms");
  const instances = await until(async () => {
    const all = await instancesOf(a);
    return all.length === 2 && all;
  }, "both machines are listed");
  assert.deepEqual(
    instances.map(({ host, instance, state, running }) => [host, instance, state, running]),
    [
      ["a", 0, "ready", 1],
      ["b", 0, "ready", 0],
    ],
  );
  assert.equal((await b.run(["runtime", "shutdown"])).exitCode, 0);
  assert.equal((await second.exited()).exitCode, 0);

  const beside = await a.run(["job", "list"], { KRON_STORE: "" });
  assert.equal(beside.exitCode, 2, "a command doesn't fall back to the files");

  await b.run(["runtime", "shutdown"]);
  assert.equal((await first.exited()).exitCode, 7, "from elsewhere, it stops the leader's supervisor");
  assert.match(first.stderr, /run \S+ of \S+ was interrupted/);
  assert.doesNotMatch((await b.run(["job", "list"])).stdout, /dead/);
});

test("a rejected release's timers are named, and a stuck instance is replaced", async () => {
  await using a = new Machine("a", newStore(stores.url));
  const source = appWith(
    `kron.task("spin", { timeout: "100ms", grace: "100ms", maxAttempts: 1 }, () => { for (;;); });`,
  );
  const supervisor = await supervise(a, source);

  // The supervisor hears of the timer, but never that the app is ready.
  const setup = `kron.schedule("fresh", { every: "1h" }, () => {}); await kron.start({ setup() { throw new Error(); } });`;
  a.write("app.js", appWith(setup));
  const { exitCode, stderr } = await a.run(["reload"]);
  assert.equal(exitCode, 1);
  assert.match(stderr, /created fresh/);

  a.write("app.js", source);
  await a.run(["enqueue", "spin"]);
  await supervisor.waitForStderr(/SIGKILL.*is ready/s);
  await until(async () => (await instancesOf(a))[0]?.restarts === 1, "the restart is listed");
});

for (const hasNeighbor of [true, false]) {
  test(`the app-down alert is sent ${hasNeighbor ? "by another machine" : "without a leader"}`, async () => {
    const store = newStore(stores.url);
    await using a = new Machine("a", store);
    await using b = new Machine("b", store);
    const hook = await HookServer.start();
    const notify = `kron.configure({ notify: [{ http: "${hook.url}", on: ["${hasNeighbor ? "warning" : "critical"}"] }] });`;
    const tick = `kron.schedule("tick", { every: "100ms", command: ["true"] });`;
    const healthy = await supervise(hasNeighbor ? b : a, appWith(notify + tick));
    if (!hasNeighbor) {
      healthy.child.kill("SIGTERM");
      await healthy.exited();
    }

    a.write("app.js", `throw new Error("A bad release");`);
    assert.equal((await a.run(["supervise", "app.js", "--max-restarts", "0"])).exitCode, 1);
    assert.match(hook.calls.map(({ body }) => body).join(), /app-0 on a is down/);
    assert.doesNotMatch((await a.run(["timer", "history", "tick", "--json"])).stdout, /KRON_FORBIDDEN/);
  });
}

test("kron dev serves its dashboard, and reloads on a change", async () => {
  await using a = new Machine("a", newStore(stores.url));
  a.write("app.js", appWith());
  const dev = a.start(["dev", "app.js"]);
  await dev.waitForStderr(/is ready/);
  await dev.waitForStdout(/http:\/\/127\.0\.0\.1:\d+/);

  a.write("app.js", appWith(`console.log("changed");`));
  await dev.waitForStderr(/has replaced the previous process/);
  await until(async () => (await instancesOf(a))[0]?.state === "ready", "the instance is on the store");
});

test("an app that sets KRON_STORE itself doesn't run from its supervisor's directory", async () => {
  await using a = new Machine("a", "");
  a.write("app.js", `process.env.KRON_STORE = "${stores.url}"; await (await import("kron-scheduler")).kron.start();`);
  const { exitCode, stderr } = await a.run(["supervise", "app.js", "--max-restarts", "0"]);
  assert.equal(exitCode, 1);
  assert.match(stderr, /KRON_OPTION_INVALID/);
});

test("a password in --store doesn't stay in the supervisor's arguments", async () => {
  await using a = new Machine("a", "");
  a.write("app.js", "setInterval(() => {}, 1000);");
  const supervisor = a.start(["supervise", "app.js", "--store", "postgres://app:hunter2@127.0.0.1:1/app"]);
  await supervisor.waitForStderr(/supervising/);

  const { stdout } = spawnSync("ps", ["-ww", "-o", "args=", "-p", String(supervisor.child.pid)], { encoding: "utf8" });
  assert.match(stdout, /supervise app\.js/);
  assert.doesNotMatch(stdout + supervisor.stderr, /hunter2/);
});

test("a unit has no password, and its service won't start without the URL", async () => {
  await using a = new Machine("a", "postgres://app:hunter2@127.0.0.1:1/app");
  a.write("app.js", "");
  for (const workload of [[], ["--app", "app.js"], ["--as-server"]]) {
    const { exitCode, stdout } = await a.run(["install-service", "--user", "--dry-run", ...workload]);
    assert.equal(exitCode, 0);
    assert.doesNotMatch(stdout, /hunter2|^ExecStart=.*--data-dir/m);
    assert.match(stdout, /^ExecStartPre=.*KRON_STORE.*^EnvironmentFile=/ms);
  }
});

test("while an installed service is stopped, a command doesn't write to its directory", async () => {
  await using a = new Machine("a", "postgres://127.0.0.1:1/app");
  assert.equal((await a.run(["install-service", "--user"], { HOME: a.directory, XDG_STATE_HOME: "" })).exitCode, 0);

  const { exitCode, stderr } = await a.run(["enqueue", "work"], { KRON_STORE: "" });
  assert.equal(exitCode, 2);
  assert.match(stderr, /KRON_STORE/);
});

test.skipRest(hasTmux() ? undefined : "tmux is not installed");

test("the terminal UI reloads this machine's app", async () => {
  const store = newStore(stores.url);
  await using a = new Machine("a", store);
  const supervisor = await supervise(a, appWith());

  const terminal = new Terminal(["tui"], { env: { KRON_STORE: store, KRON_HOME: join(a.directory, ".kron") } });
  try {
    await terminal.shows(/live/);
    terminal.press("7");
    await terminal.shows(/app-0 +a /);
    terminal.press("L", "y");
    await supervisor.waitForStderr(/has replaced the previous process/);
  } finally {
    terminal.close();
  }
});

test.run();
