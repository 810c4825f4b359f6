/** Modules that run in host processes. */

import { existsSync } from "node:fs";
import { join } from "node:path";
import * as assert from "uvu/assert";
import { until } from "../../../scripts/harness/deadline.ts";
import { isAlive } from "../../../scripts/harness/processes.ts";
import type { AttemptHandle, TargetRunner } from "../../../src/ports.ts";
import { type HostDeps, ModuleHosts } from "../../../src/runners/module/module-hosts.ts";
import { Reaper } from "../../../src/system/process/reaper.ts";
import { systemClock, systemRandom } from "../../../src/system/system.ts";
import { suite } from "../../support/suite.ts";
import { formatResult, ModuleFiles, startAttempt, timeout } from "../module-rig.ts";
import { resultOf } from "../target-rig.ts";

const test = suite("module hosts");
const files = new ModuleFiles();
const clock = systemClock();
const random = systemRandom();
const opened: { close(): unknown }[] = [];

function createHosts(options: Partial<HostDeps> = {}): ModuleHosts {
  const deps = files.deps();
  const reaper = new Reaper({ clock, random, logger: deps.logger });
  const hosts = new ModuleHosts({ ...deps, reaper, ...options });
  opened.push(hosts, reaper);
  return hosts;
}

function pidsOf(hosts: ModuleHosts): number[] {
  return hosts.views().flatMap((view) => view.pid ?? []);
}

const healthy = files.write("fine.mjs", "export default ({ payload }) => payload ?? 'fine';");
const pid = files.write("pid.mjs", "export default () => process.pid;");
const waits = files.write(
  "waits.mjs",
  "export default ({ signal, log }) => new Promise((_, reject) => { log.info('waiting'); signal.addEventListener('abort', () => reject(signal.reason)); });",
);
const endless = files.write("endless.mjs", "export default ({ log }) => { log.info('looping'); for (;;); };");

async function run(hosts: TargetRunner, path: string, options: Parameters<ModuleFiles["spec"]>[1] = {}) {
  return formatResult(await startAttempt(hosts, files.spec(path, { isolate: "process", ...options })).outcome);
}

test.afterEach(async () => {
  for (const item of opened.splice(0)) await item.close();
  files.logged.length = 0;
});
test.after(() => files.remove());

test("a module runs in another process, with its context and its output", async () => {
  const hosts = createHosts();
  files.write(
    "context.mjs",
    `export default async ({ payload, log, progress, idempotencyKey }) => {
       console.log("printed");
       log.info("logged", { n: 1 });
       progress(0.5);
       return [payload, process.pid, idempotencyKey, typeof process.send];
     };`,
  );
  const spec = files.spec("context.mjs", { isolate: "process", payload: { a: 1 } });
  const { outcome, runId } = startAttempt(hosts, spec);
  const result = await outcome;
  const [host] = pidsOf(hosts);
  assert.equal(resultOf(result), [{ a: 1 }, host, spec.idempotencyKey, "undefined"]);
  assert.is.not(host, process.pid);
  assert.is(files.outputOf(runId), "printed\n");
  assert.equal(
    files.logged.filter(([kind]) => kind !== "log"),
    [
      ["line", runId, "info", "logged", { n: 1 }],
      ["progress", runId, 0.5, undefined],
    ],
  );
});

test("a module with process isolation gets its own host, and other modules share one", async () => {
  const hosts = createHosts();
  files.write("pid-2.mjs", "export default () => process.pid;");
  const [a, b, again] = [await run(hosts, pid), await run(hosts, "pid-2.mjs"), await run(hosts, pid)];
  assert.is.not(a, b);
  assert.is(a, again);
  const [c, d] = await Promise.all([
    run(hosts, pid, { isolate: "thread" }),
    run(hosts, "pid-2.mjs", { isolate: "thread" }),
  ]);
  assert.is(c, d);
  assert.is.not(c, a);
});

test("killing a host interrupts its attempts immediately, and the next attempt gets a new host", async () => {
  const hosts = createHosts();
  // With thread isolation, both modules use the shared host.
  const { outcome } = startAttempt(hosts, files.spec(waits, { isolate: "thread" }));
  await files.waitForLog("waiting");
  const [host] = pidsOf(hosts);
  process.kill(host as number, "SIGKILL");
  assert.match(formatResult(await outcome), `lost KRON_RUNNER_LOST: The process running the attempt was killed`);
  assert.match(await run(hosts, healthy, { isolate: "thread" }), "succeeded");
  assert.is.not(pidsOf(hosts)[0], host);
});

test("a host ignores SIGTERM, which a service manager may send to every process", async () => {
  const hosts = createHosts();
  files.write("signals.mjs", "export default () => process.kill(process.pid, 'SIGTERM');");
  assert.match(await run(hosts, "signals.mjs", { isolate: "thread" }), "succeeded");
  const [host] = pidsOf(hosts);
  assert.match(await run(hosts, healthy, { isolate: "thread" }), "succeeded");
  assert.equal(pidsOf(hosts), [host]);
});

test("a host killed while starting or idle affects only the attempts assigned to it", async () => {
  const hosts = createHosts();
  const { outcome } = startAttempt(hosts, files.spec(healthy, { isolate: "process" }));
  await until(() => pidsOf(hosts).length > 0, "the host has been spawned");
  const [starting = 0] = pidsOf(hosts);
  process.kill(starting, "SIGKILL");
  assert.match(formatResult(await outcome), "lost KRON_RUNNER_LOST: The module's process never became ready");
  assert.match(await run(hosts, healthy), "succeeded");
  const [idle = 0] = pidsOf(hosts);
  assert.is.not(idle, starting);
  process.kill(idle, "SIGKILL");
  await until(() => !pidsOf(hosts).includes(idle), "the host's exit is detected");
  assert.match(await run(hosts, healthy), "succeeded");
});

test("kills a suspended host, even if its attempt never started", async () => {
  const hosts = createHosts({ unresponsiveTimeoutMs: 3_000 });
  assert.match(await run(hosts, healthy), "succeeded");
  const [host = 0] = pidsOf(hosts);
  process.kill(host, "SIGSTOP");
  assert.match(
    await run(hosts, healthy),
    `lost KRON_RUNNER_LOST: The process running the attempt stopped responding (pid ${host})`,
  );
  assert.match(await run(hosts, healthy), "succeeded");
  assert.is.not(pidsOf(hosts)[0], host);
});

test("a native crash in a module takes down only its host", async () => {
  const hosts = createHosts();
  files.write(
    "aborts.mjs",
    "export default ({ payload }) => { if (payload === 'die') process.kill(process.pid, 'SIGSEGV'); return 'lived'; };",
  );
  const other = startAttempt(hosts, files.spec(waits, { isolate: "process" }));
  await files.waitForLog("waiting");
  assert.match(await run(hosts, "aborts.mjs", { payload: "die" }), "lost KRON_RUNNER_LOST");
  assert.is(await run(hosts, "aborts.mjs"), 'succeeded "lived"');
  other.handle.abort(timeout);
  assert.is(formatResult(await other.outcome), "failed KRON_RUN_TIMEOUT: Took too long");
});

test("terminates the thread of an infinite loop without restarting the host", async () => {
  const hosts = createHosts({ threads: 2, terminateTimeoutMs: 60_000 });
  const loop = startAttempt(hosts, files.spec(endless, { isolate: "thread" }));
  await files.waitForLog("looping");
  const [host] = pidsOf(hosts);
  loop.handle.abort(timeout);
  loop.handle.terminate?.();
  assert.is(formatResult(await loop.outcome), "failed thread-terminated KRON_RUN_TIMEOUT: Took too long");
  assert.is(await run(hosts, pid, { isolate: "thread" }), `succeeded ${host}`);
});

test("kills the host if a thread can't be terminated, and reports that in the result", async () => {
  const hosts = createHosts();
  const sleeps = "spawnSync('sh', ['-c', 'touch asleep; exec sleep 60'])";
  files.write("sleeps.mjs", `import { spawnSync } from 'node:child_process'; export default () => { ${sleeps}; };`);
  const stuck = startAttempt(hosts, files.spec("sleeps.mjs", { isolate: "process" }));
  // Once this file exists, the thread is inside `spawnSync` and can't be terminated.
  await until(() => existsSync(join(files.directory, "asleep")), "the thread is blocked");
  stuck.handle.abort(timeout);
  stuck.handle.terminate?.();
  assert.is(formatResult(await stuck.outcome), "failed process-killed KRON_RUN_TIMEOUT: Took too long");
});

/** Starts a program that ignores SIGTERM, logs its PID, and then does what the payload says. */
const encodes = files.write(
  "encodes.mjs",
  `import { spawn } from "node:child_process";
   import { once } from "node:events";
   export default async ({ payload, signal, log }) => {
     const encoder = spawn("sh", ["-c", "trap '' TERM; echo; exec sleep 600"], { stdio: ["ignore", "pipe", "ignore"] });
     await once(encoder.stdout, "data");
     log.info("encoding", { pid: encoder.pid });

     if (payload === "exit") process.exit(1);
     if (payload === "obey") await once(signal, "abort").then(() => signal.throwIfAborted());
     await once(encoder, "exit");
   };`,
);

async function startEncoder(hosts: ModuleHosts, payload: string) {
  const attempt = startAttempt(hosts, files.spec(encodes, { isolate: "process", payload }));
  let result: string | undefined;
  void attempt.outcome.then((outcome) => (result = formatResult(outcome)));

  const findLine = () => files.logged.find(([, runId]) => runId === attempt.runId);
  const line = await until(() => findLine() ?? result, "the encoder has started");
  if (typeof line === "string") throw new Error(`The attempt ended before its encoder started: ${line}`);

  return { ...attempt, encoderPid: (line.at(-1) as { pid: number }).pid };
}

const endings: Readonly<Record<string, (handle: AttemptHandle, hostPid: number) => void>> = {
  ignore(handle) {
    handle.abort(timeout);
    handle.terminate?.();
  },
  obey: (handle) => handle.abort(timeout),
  exit: () => undefined,
  crash: (_, hostPid) => process.kill(hostPid, "SIGKILL"),
};

for (const [payload, end] of Object.entries(endings)) {
  test(`an attempt that's cut short (${payload}) takes its subprocesses with it, and no other attempt's`, async () => {
    const hosts = createHosts({ threads: 2 });
    const bystander = await startEncoder(hosts, "ignore");
    const { handle, outcome, encoderPid } = await startEncoder(hosts, payload);

    end(handle, pidsOf(hosts)[1] as number);
    assert.is.not((await outcome).kind, "succeeded");
    await until(() => !isAlive(encoderPid), "the encoder has exited", 10_000);

    assert.ok(isAlive(bystander.encoderPid));
    process.kill(bystander.encoderPid, "SIGKILL");
    assert.is((await bystander.outcome).kind, "succeeded");
  });
}

test("a module gets no more processes than it would threads, and its other attempts wait their turn", async () => {
  const hosts = createHosts({ threads: 2 });
  const [first, second] = [await startEncoder(hosts, "obey"), await startEncoder(hosts, "obey")];
  const start = () => startAttempt(hosts, files.spec(encodes, { isolate: "process", payload: "exit" }));
  const [cancelled, next, last] = [start(), start(), start()];
  assert.equal([hosts.views().length, next.handle.executingMs?.()], [2, undefined]);

  cancelled.handle.abort(timeout);
  assert.is(formatResult(await cancelled.outcome), "failed KRON_RUN_TIMEOUT: Took too long");

  first.handle.abort(timeout);
  for (const { outcome } of [next, last]) assert.match(formatResult(await outcome), "lost KRON_RUNNER_LOST");

  const [, waiting] = [await startEncoder(hosts, "obey"), start()];
  await hosts.close();
  for (const { outcome } of [second, waiting]) assert.match(formatResult(await outcome), "lost KRON_STOPPED");
});

test("unusable modules have the same errors as in a thread", async () => {
  const hosts = createHosts();
  assert.match(await run(hosts, "missing.mjs"), "failed KRON_MODULE_UNUSABLE: Module not found");
  await files.waitForLog("Cannot load a module");
});

test("a host that fails to start is retried immediately, then with exponential backoff", async () => {
  const waits: number[] = [];
  const wakeAfter: typeof clock.wakeAfter = (ms, wake) => {
    if (ms > 30_000) return () => undefined;
    waits.push(ms);
    return clock.wakeAfter(0, wake);
  };
  const hosts = createHosts({ baseDir: join(files.directory, "none"), clock: { ...clock, wakeAfter } });
  for (let n = 0; n < 8; n++)
    assert.match(await run(hosts, healthy), /^lost KRON_RUNNER_LOST: .* failed to start.*ENOENT/);
  assert.equal(waits, [0, 0, 1_000, 2_000, 4_000, 8_000, 16_000, 30_000]);
});

const memoryTitle = "replaces a host that exceeds its memory limit once its attempts finish";
if (process.memoryUsage.rss() === 0) test.skip(memoryTitle, "this emulator doesn't report process memory");
else {
  test(memoryTitle, async () => {
    const hosts = createHosts({ threads: 2 });
    files.write(
      "grows.mjs",
      `import { existsSync } from "node:fs";
       const kept = [];
       export default async ({ payload, log }) => {
         if (payload === "grow") kept.push(Buffer.alloc(200_000_000, 1));
         if (payload === "wait") log.info("growing");
         while (payload === "wait" && !existsSync(new URL("enough", import.meta.url))) {
           await new Promise((resolve) => setTimeout(resolve, 20));
         }
         return process.pid;
       };`,
    );
    const maxMemoryBytes = 200_000_000;
    const first = await run(hosts, "grows.mjs", { maxMemoryBytes });
    const waiting = startAttempt(
      hosts,
      files.spec("grows.mjs", { isolate: "process", maxMemoryBytes, payload: "wait" }),
    );
    await files.waitForLog("growing");
    await run(hosts, "grows.mjs", { maxMemoryBytes, payload: "grow" });
    await files.waitForLog("exceeded its memory limit");
    assert.is.not(await run(hosts, "grows.mjs", { maxMemoryBytes }), first);
    files.write("enough", "");
    assert.is(formatResult(await waiting.outcome), first);
    await until(() => !isAlive(Number(first.split(" ")[1])), "the old host has exited");
  });
}

test("close() stops a host that's stuck in a loop", async () => {
  const hosts = createHosts();
  const loop = startAttempt(hosts, files.spec(endless, { isolate: "process" }));
  await files.waitForLog("looping");
  const pids = pidsOf(hosts);
  await hosts.close();
  assert.match(formatResult(await loop.outcome), "lost KRON_STOPPED");
  for (const item of pids) assert.throws(() => process.kill(item, 0), /ESRCH/);
});

test.skipRest(existsSync("/usr/bin/prlimit") ? undefined : "needs prlimit");

test("a host survives running out of file descriptors", async () => {
  const path = files.write(
    "descriptors.mjs",
    `import { execFileSync } from "node:child_process";
     import { closeSync, openSync } from "node:fs";
     export default async () => {
       execFileSync("prlimit", ["--nofile=128", "--pid=" + process.pid]);
       const opened = [];
       try { for (;;) opened.push(openSync("/dev/null")); } catch {}
       // Outlast the host's report interval.
       await new Promise((resolve) => setTimeout(resolve, 1_500));
       for (const file of opened) closeSync(file);
       return "fine";
     };`,
  );
  const { outcome } = startAttempt(createHosts(), files.spec(path, { isolate: "process" }));
  assert.equal(resultOf(await outcome), "fine");
});

test.run();
