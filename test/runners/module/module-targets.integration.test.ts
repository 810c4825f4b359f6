import * as assert from "uvu/assert";
import { ModuleTargets } from "../../../src/runners/target-runners.ts";
import { RigTargets } from "../../support/rig-targets.ts";
import { suite } from "../../support/suite.ts";
import { specOf } from "../target-rig.ts";

const test = suite("module routing");

function createRig(options: { readonly alwaysUseHosts?: boolean; readonly isVirtual?: boolean }) {
  const [threads, hosts] = [new RigTargets(), new RigTargets()];
  const targets = new ModuleTargets(threads, hosts, { alwaysUseHosts: false, isVirtual: false, ...options });
  const start = (overrides: object = {}) => targets.start(specOf({ module: "./x.js", ...overrides }), () => undefined);
  return { threads, hosts, start };
}

test("uses a host process for modules that need one, or for all modules if configured", () => {
  const { threads, hosts, start } = createRig({});
  start();
  start({ isolate: "process" });
  start({ maxMemory: "100 MiB" });
  assert.equal([threads.attempts.length, hosts.attempts.length], [1, 2]);
  const other = createRig({ alwaysUseHosts: true });
  other.start();
  assert.equal([other.threads.attempts.length, other.hosts.attempts.length], [0, 1]);
});

test("under a virtual clock, an attempt reports whether it's executing but not for how long", () => {
  const { threads, start } = createRig({ isVirtual: true });
  const handle = start();
  let executingMs: number | undefined;
  threads.last.executingMs = () => executingMs;
  assert.is(handle.executingMs?.(), undefined);
  executingMs = 3;
  assert.is(handle.executingMs?.(), Number.POSITIVE_INFINITY);
  const reason = new Error("stop");
  handle.abort(reason);
  handle.terminate?.();
  assert.equal([threads.last.aborts, threads.last.terminations], [[reason], 1]);
});

test.run();
