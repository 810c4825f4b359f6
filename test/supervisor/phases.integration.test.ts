/** What a supervisor starts and announces when its startup, reloads, and shutdown overlap. */

import { once } from "node:events";
import { writeFileSync } from "node:fs";
import { createServer } from "node:http";
import { join } from "node:path";
import { PassThrough } from "node:stream";
import { equal, is } from "uvu/assert";
import { until } from "../../scripts/harness/deadline.ts";
import { freePort } from "../../scripts/harness/free-port.ts";
import { quiet } from "../../scripts/harness/quiet.ts";
import { type KronOptions, parseKronOptions } from "../../src/config/kron-options.ts";
import { EngineHost } from "../../src/host/engine-host.ts";
import { alertTimeoutMs } from "../../src/host/nodes/app-down-alert.ts";
import { Supervisor, type SupervisorPhase } from "../../src/host/nodes/supervisor.ts";
import { parseSuperviseOptions, type SuperviseOptions } from "../../src/supervisor/supervise-options.ts";
import { VirtualClock } from "../../src/testing.ts";
import { scratchDirectory } from "../bin/command-line.ts";
import { suite } from "../support/suite.ts";

const test = suite("supervisor phases");

const working = 'process.send("ready"); setInterval(() => undefined, 1000);';
const supervisors: Supervisor[] = [];

async function supervise(source: string, options: SuperviseOptions = {}, runtime: KronOptions = {}) {
  const directory = scratchDirectory();
  const [script, dataDir] = [join(directory, "app.cjs"), join(directory, "data")];
  writeFileSync(script, source);

  const phases: SupervisorPhase[] = [];
  const lines: string[] = [];
  const output = new PassThrough().resume();
  const node = { version: process.version, stripsTypes: false };
  const supervisor = await Supervisor.start({
    dataDir,
    app: parseSuperviseOptions(script, [], { waitReady: true, readyTimeout: "1h", ...options }, node),
    runtime: parseKronOptions({ dataDir, logger: quiet, snapshot: "file", ...runtime }),
    stdout: output,
    stderr: output,
    colorDepth: "none",
    logFormat: "json",
    print: (line) => lines.push(line),
    onPhase: (phase) => phases.push(phase),
  });
  supervisors.push(supervisor);

  return { supervisor, script, phases, count: (pattern: RegExp) => lines.filter((line) => pattern.test(line)).length };
}

test.afterEach(async () => {
  for (const supervisor of supervisors.splice(0)) await supervisor.stop();
});

test("announces readiness once for all instances, and doesn't claim to wait for anything", async () => {
  const { supervisor, phases, count } = await supervise(working, { instances: "2", watch: true });
  await until(() => count(/is ready/) === 2, "both instances are ready");

  is(await supervisor.stop(), "clean");
  equal([phases, count(/waiting|will restart|disk|failed/)], [["ready", "stopping"], 0]);
});

test("announces nothing after stopping, for a reload in progress or a later one", async () => {
  const { supervisor, script, phases } = await supervise(working);
  await until(() => phases.length > 0, "the app is ready");
  writeFileSync(script, "setInterval(() => undefined, 1000);");

  await Promise.allSettled([supervisor.reload(), supervisor.stop(), supervisor.reload()]);
  equal(phases, ["ready", "reloading", "stopping"]);
});

test("a reload that changed no timers fails without mentioning any", async () => {
  const { supervisor, script, phases, count } = await supervise(working);
  await until(() => phases.length > 0, "the app is ready");
  writeFileSync(script, "process.exit(3);");

  is(await supervisor.reload().catch(({ code }) => code), "KRON_APP_FAILED");
  equal([phases, count(/rolled back/)], [["ready", "reloading", "ready"], 0]);
});

test("doesn't start the app after an early stop", async () => {
  const { supervisor, phases, count } = await supervise(working);
  is(await supervisor.stop(), "clean");
  equal([phases, count(/app-0 (exited|was killed)/)], [["stopping"], 0]);
});

test("keeps running if a reload brings the app back while its alert is being sent", async () => {
  const port = await freePort();
  const hook = createServer().listen(port, "127.0.0.1").unref();
  const alerted = once(hook, "request");
  const clock = new VirtualClock();
  const notify = [{ http: `http://127.0.0.1:${port}/` }];
  const { supervisor, script, phases } = await supervise("process.exit(3);", { restart: "never" }, { clock, notify });

  const [, response] = await alerted;
  writeFileSync(script, working);
  await supervisor.reload();
  response.end();
  hook.close();

  await clock.advance(2 * alertTimeoutMs);
  equal(phases, ["ready"]);
});

test("the engine expects the app until it's ready or has attached", async () => {
  const { open } = EngineHost;
  const hosts: EngineHost[] = [];
  const areExpecting = () => hosts.map(({ engine }) => engine.readerFormats.some((list) => list().includes(0)));
  EngineHost.open = async (...args) => {
    const host = await open.apply(EngineHost, args);
    hosts.push(host);
    return host;
  };

  try {
    await supervise("setInterval(() => undefined, 1000);");
    const { phases } = await supervise(working);
    await until(() => phases.length > 0, "the second app is ready");
    equal(areExpecting(), [true, false]);

    await hosts[0]?.raiseRetention({});
    equal(areExpecting(), [false, false]);
  } finally {
    EngineHost.open = open;
  }
});

test.run();
