/** Modules that fail in real threads: what's reported, and that other modules keep working. */

import { existsSync, readFileSync, rmSync, symlinkSync } from "node:fs";
import { join } from "node:path";
import * as assert from "uvu/assert";
import { until } from "../../../scripts/harness/deadline.ts";
import { killTimeoutMs } from "../../../src/attempts/attempt.ts";
import { parseTarget } from "../../../src/core/options/target-options.ts";
import type { AttemptResult, Clock } from "../../../src/ports.ts";
import { systemClock } from "../../../src/system/system.ts";
import { suite } from "../../support/suite.ts";
import { formatResult, ModuleFiles, type RigPool, startAttempt, timeout } from "../module-rig.ts";

const test = suite("module failures");
const files = new ModuleFiles();
const healthy = files.write("fine.mjs", "export default ({ payload }) => payload ?? 'fine';");

/** Runs `source` as a module once, then asserts that the same pool can still run a healthy module. */
async function runOnce(source: string, options: Parameters<ModuleFiles["spec"]>[1] = {}): Promise<string> {
  const pool = files.pool();
  const path = files.write(`once-${files.logged.length}-${Math.random()}.mjs`, source);
  const outcome = await startAttempt(pool, files.spec(path, options)).outcome;
  assert.is(formatResult(await startAttempt(pool, files.spec(healthy)).outcome), 'succeeded "fine"');
  return formatResult(outcome);
}

test.afterEach(async () => {
  await files.closePools();
  files.logged.length = 0;
});
test.after(() => files.remove());

test("an uncaught error fails its attempt with that error", async () => {
  const source =
    "export default () => new Promise(() => { setTimeout(() => { throw new TypeError('in a timer'); }, 1); });";
  assert.is(await runOnce(source), "failed TypeError: in a timer");
});

test("an unhandled rejection fails its attempt, even if the handler has just returned", async () => {
  assert.is(
    await runOnce("export default async () => { Promise.reject(new Error('left')); return 1; };"),
    "failed Error: left",
  );
  assert.is(await runOnce("export default () => { Promise.reject(new Error('behind')); };"), "failed Error: behind");
  const source = "export default () => new Promise(() => { Promise.reject('a string'); });";
  assert.is(await runOnce(source), "failed Error: a string");
});

test("an uncaught error during loading makes the module unusable", async () => {
  const source = "setTimeout(() => { throw new Error('aside'); }); await new Promise(() => {});";
  assert.match(await runOnce(source), /^failed KRON_MODULE_UNUSABLE: Loading .* caused an error: aside/);
});

test("logs an error thrown after an attempt returns, without affecting other attempts", async () => {
  const pool = files.pool();
  files.write(
    "late.mjs",
    "export default () => { setTimeout(() => { throw new Error('too late'); }, 20); return 'returned'; };",
  );
  files.write("waiting.mjs", "export default () => new Promise((resolve) => setTimeout(resolve, 60, 'undisturbed'));");
  const late = startAttempt(pool, files.spec("late.mjs"));
  const waiting = startAttempt(pool, files.spec("waiting.mjs"));
  assert.is(formatResult(await late.outcome), 'succeeded "returned"');
  assert.is(formatResult(await waiting.outcome), 'succeeded "undisturbed"');
  await files.waitForLog("a finished attempt caused an uncaught error");
  const fields = files.logged.find(([kind, level]) => kind === "log" && level === "warn")?.[3] as { err?: Error };
  assert.is(fields.err?.message, "too late");
  assert.is(formatResult(await startAttempt(pool, files.spec(healthy)).outcome), 'succeeded "fine"');
});

for (const [name, crashCode] of [
  ["throws", "throw new Error('a forgotten timer')"],
  ["exits", "process.exit(1)"],
] as const) {
  test(`keeps the result of a module whose leftover timer ${name} while the app is busy`, async () => {
    const pool = files.pool();
    for (let round = 0; round < 5; round++) {
      const path = `charge-${name}-${round}.mjs`;
      const blockUntilCrash = files.writeLateCrash(path, crashCode);
      files.logged.length = 0;
      const { outcome } = startAttempt(pool, files.spec(path));
      await files.waitForLog("charging");
      blockUntilCrash();
      assert.is(formatResult(await outcome), 'succeeded "charged"');
    }
    assert.is(formatResult(await startAttempt(pool, files.spec(healthy)).outcome), 'succeeded "fine"');
  });
}

test("keeps a result that is still unread when the pool closes", async () => {
  const pool = files.pool();
  const blockUntilCrash = files.writeLateCrash("charge-close.mjs", "");
  const { outcome } = startAttempt(pool, files.spec("charge-close.mjs"));
  await files.waitForLog("charging");
  blockUntilCrash();
  await pool.close();
  assert.is(formatResult(await outcome), 'succeeded "charged"');
});

test("process.exit() interrupts its attempt whatever the exit code, and preserves earlier output", async () => {
  const pool = files.pool();
  files.write(
    "exits.mjs",
    "export default ({ payload }) => { console.log('last words'); process.exit(payload); console.log('never'); };",
  );
  for (const code of [0, 3]) {
    const { outcome, runId } = startAttempt(pool, files.spec("exits.mjs", { payload: code }));
    assert.is(
      formatResult(await outcome),
      `lost KRON_RUNNER_LOST: The attempt called process.exit(${code}), which stopped its thread`,
    );
    assert.is(files.outputOf(runId), "last words\n");
  }
  assert.is(formatResult(await startAttempt(pool, files.spec(healthy)).outcome), 'succeeded "fine"');
});

test("running out of memory interrupts the attempt, and the error says why", async () => {
  const source = "export default () => { const all = []; for (;;) all.push(new Array(10_000).fill(all.length)); };";
  const outcome = await runOnce(source, { maxHeapMb: 24 });
  assert.match(outcome, "lost KRON_RUNNER_LOST: The thread ran out of memory: ERR_WORKER_OUT_OF_MEMORY");
});

test("rejects a heap limit too small to start a thread", () => {
  assert.throws(() => parseTarget({ module: "./job.js", maxHeap: "15MB" }), /maxHeap/);
  assert.is(parseTarget({ module: "./job.js", maxHeap: "16MB" }).kind, "module");
});

test("process.exit() interrupts only its own attempt", async () => {
  const pool = files.pool();
  files.write(
    "picky.mjs",
    "export default ({ payload }) => { if (payload === 'exit') process.exit(1); return payload; };",
  );
  const warm = await Promise.all(
    Array.from({ length: 200 }, () => startAttempt(pool, files.spec("picky.mjs")).outcome),
  );
  assert.ok(warm.every(({ kind }) => kind === "succeeded"));
  const specs = Array.from({ length: 50 }, (_, n) => files.spec("picky.mjs", { payload: n === 20 ? "exit" : n }));
  const results = await Promise.all(specs.map((spec) => startAttempt(pool, spec).outcome));
  const outcomes = results.map((outcome, n) => (n === 20 ? outcome.kind : formatResult(outcome)));
  assert.equal(
    outcomes,
    Array.from({ length: 50 }, (_, n) => (n === 20 ? "lost" : `succeeded ${n}`)),
  );
});

test("terminating a thread spares the attempts that are waiting for it", async () => {
  const pool = files.pool();
  files.write(
    "stuck.mjs",
    "export default ({ payload, log }) => { if (payload === 'loop') { log.info('looping'); for (;;); } };",
  );
  await Promise.all(Array.from({ length: 200 }, () => startAttempt(pool, files.spec("stuck.mjs")).outcome));
  const specs = Array.from({ length: 50 }, (_, n) => files.spec("stuck.mjs", { payload: n === 20 ? "loop" : n }));
  const started = specs.map((spec) => startAttempt(pool, spec));
  await files.waitForLog("looping");
  const loop = started[20];
  loop?.handle.abort(timeout);
  loop?.handle.terminate?.();
  const results = await Promise.all(started.map(({ outcome }) => outcome));
  const others = results.filter((_, n) => n !== 20).map(formatResult);
  assert.equal(others, Array(49).fill("succeeded null"));
  assert.is(formatResult(results[20] as AttemptResult), "failed thread-terminated KRON_RUN_TIMEOUT: Took too long");
});

test("an unusable file fails its attempts with the reason", async () => {
  files.write("broken.mjs", "\nexport default () => {\n  const = 5;\n};\n");
  files.write("none.mjs", "export const other = () => 1;");
  files.write("number.mjs", "export default 5;");
  files.write("generator.mjs", "export default async function* () {}");
  files.write("wrapper.mjs", "function* work() {} export default () => work();");
  files.write("top.mjs", "throw new Error('at the top');");
  files.write("imports.mjs", "import './not-there.mjs'; export default () => 1;");
  files.write("leaves.mjs", "process.exit(4);");
  const pool = files.pool();
  const run = async (path: string) => formatResult(await startAttempt(pool, files.spec(path)).outcome);
  const pathOf = (name: string) => join(files.directory, name);
  assert.match(await run("broken.mjs"), `failed KRON_MODULE_UNUSABLE: Cannot load ${pathOf("broken.mjs")}, line 3`);
  assert.match(await run("missing.mjs"), `failed KRON_MODULE_UNUSABLE: Module not found: ${pathOf("missing.mjs")}`);
  symlinkSync("loop.mjs", pathOf("loop.mjs"));
  assert.match(await run("loop.mjs"), `failed KRON_MODULE_UNUSABLE: Cannot load ${pathOf("loop.mjs")}: ELOOP`);
  assert.match(
    await run("none.mjs"),
    `Expected ${pathOf("none.mjs")} to export a function as "default", got undefined (It exports "other"`,
  );
  assert.match(await run("number.mjs"), 'to export a function as "default", got 5');
  assert.match(await run("generator.mjs"), /^failed KRON_MODULE_UNUSABLE: .* generator/);
  assert.match(await run("wrapper.mjs"), /^failed KRON_OPTION_INVALID: .* generator/);
  assert.match(await run("top.mjs"), `Cannot load ${pathOf("top.mjs")} (cause: at the top)`);
  assert.match(await run("imports.mjs"), "not-there.mjs");
  assert.match(
    await run("leaves.mjs"),
    `Loading ${pathOf("leaves.mjs")} stopped its thread by calling process.exit(4)`,
  );
  assert.is(await run("fine.mjs"), 'succeeded "fine"');
});

/** Creates a pool with a 2 s load timeout that advances only when you call `tick`, by a tenth each time. */
function createPoolWithManualTimeout(): { readonly pool: RigPool; readonly tick: () => void } {
  const clock = systemClock();
  let last = (): void => undefined;
  const wakeAfter: Clock["wakeAfter"] = (ms, wake, keepsAlive) => {
    const isForLoad = ms === 200;
    if (!isForLoad) return clock.wakeAfter(ms, wake, keepsAlive);
    last = wake;
    return () => undefined;
  };
  return { pool: files.pool({ loadTimeoutMs: 2_000, clock: { ...clock, wakeAfter } }), tick: () => last() };
}

test("gives the caller time to abandon an attempt whose thread can't be terminated", async () => {
  const clock = systemClock();
  const waits: number[] = [];
  const wakeAfter: Clock["wakeAfter"] = (ms, ...rest) => {
    waits.push(ms);
    return clock.wakeAfter(ms, ...rest);
  };
  const pool = files.pool({ clock: { ...clock, wakeAfter } });
  const sleeps = "spawnSync('sh', ['-c', 'echo $$ > asleep.new; mv asleep.new asleep; exec sleep 60'], { cwd })";
  const source = `import { spawnSync } from 'node:child_process'; export default ({ payload: cwd }) => { ${sleeps}; };`;
  const stuck = startAttempt(pool, files.spec(files.write("sleeps.mjs", source), { payload: files.directory }));
  const asleep = join(files.directory, "asleep");
  await until(() => existsSync(asleep), "the thread is blocked");
  waits.length = 0;
  stuck.handle.abort(timeout);
  stuck.handle.terminate?.();
  assert.ok((waits[0] ?? 0) > killTimeoutMs, waits.join());
  assert.equal(waits.slice(1), [2_000], "a shutdown waits 2 s from when the thread was terminated");
  const closed = pool.close();
  process.kill(Number(readFileSync(asleep, "utf8")));
  assert.is(formatResult(await stuck.outcome), "failed thread-terminated KRON_RUN_TIMEOUT: Took too long");
  await closed;
});

test("top-level code that never finishes hits the load timeout", async () => {
  files.write("hangs.mjs", "console.log('hangs'); await new Promise(() => {}); export default () => 1;");
  files.write("spins.mjs", "console.log('spins'); for (;;); export default () => 1;");
  const { pool, tick } = createPoolWithManualTimeout();
  for (const name of ["hangs", "spins"]) {
    const { outcome } = startAttempt(pool, files.spec(`${name}.mjs`));
    await files.waitForLog(name);
    for (let tenth = 0; tenth < 10; tenth++) tick();
    assert.match(formatResult(await outcome), /failed KRON_MODULE_UNUSABLE: Loading .* took longer than 2000 ms/);
  }
  assert.is(formatResult(await startAttempt(pool, files.spec(healthy)).outcome), 'succeeded "fine"');
});

test("a blocked event loop extends the load timeout", async () => {
  files.write(
    "slow.mjs",
    `import { existsSync } from "node:fs";
     console.log("loading");
     while (!existsSync(new URL("go-on", import.meta.url)));
     export default () => "loaded";`,
  );
  const { pool, tick } = createPoolWithManualTimeout();
  const { outcome } = startAttempt(pool, files.spec("slow.mjs"));
  await files.waitForLog("loading");
  // However long the event loop was blocked, only one timeout fires afterward.
  tick();
  files.write("go-on", "");
  assert.is(formatResult(await outcome), 'succeeded "loaded"');
});

test("doesn't reload an unusable module for every attempt, and recovers once it's fixed", async () => {
  files.write("repaired.mjs", "export default () => {;");
  const clock = systemClock();
  // Freeze the clock, or the load would be retried after a second.
  let frozenMs: number | undefined = clock.monotonicMs();
  const pool = files.pool({ clock: { ...clock, monotonicMs: () => frozenMs ?? clock.monotonicMs() } });
  const run = async () => formatResult(await startAttempt(pool, files.spec("repaired.mjs")).outcome);
  assert.match(await run(), "failed KRON_MODULE_UNUSABLE");
  for (let n = 0; n < 1_000; n++) assert.match(await run(), "failed KRON_MODULE_UNUSABLE");
  assert.is(files.logged.filter((entry) => entry.includes("Cannot load a module")).length, 1);
  frozenMs = undefined;
  files.write("repaired.mjs", "export default () => 'fixed';");
  for (;;) {
    const outcome = await run();
    if (outcome === 'succeeded "fixed"') break;
    assert.match(outcome, "failed KRON_MODULE_UNUSABLE");
    await new Promise((resolve) => setImmediate(resolve));
  }
});

test("reloads a changed file along with its imports", async () => {
  files.write("part.mjs", "export const part = 'old part';");
  files.write("whole.mjs", "import { part } from './part.mjs'; export default () => 'one ' + part;");
  const pool = files.pool();
  const run = async () => formatResult(await startAttempt(pool, files.spec("whole.mjs")).outcome);
  assert.is(await run(), 'succeeded "one old part"');
  files.write("part.mjs", "export const part = 'new part';");
  files.write("whole.mjs", "import { part } from './part.mjs'; export default () => 'number two ' + part;");
  for (;;) {
    const outcome = await run();
    if (outcome === 'succeeded "number two new part"') break;
    assert.is(outcome, 'succeeded "one old part"');
    await new Promise((resolve) => setImmediate(resolve));
  }
  rmSync(join(files.directory, "whole.mjs"));
  for (;;) {
    if ((await run()).startsWith("failed KRON_MODULE_UNUSABLE: Module not found")) break;
    await new Promise((resolve) => setImmediate(resolve));
  }
});

test("runs TypeScript if Node.js can strip types, and otherwise says what to do", async () => {
  files.write(
    "typed.ts",
    "export default ({ payload }: { payload: unknown }): string => 'typed ' + (payload as string);",
  );
  const outcome = formatResult(await startAttempt(files.pool(), files.spec("typed.ts", { payload: "x" })).outcome);
  if (process.features.typescript) assert.is(outcome, 'succeeded "typed x"');
  else assert.match(outcome, /failed KRON_MODULE_UNUSABLE.*Install tsx/);
});

test("a module's open handles don't delay the next attempt or the thread's shutdown", async () => {
  files.write(
    "open.mjs",
    `import { createServer } from "node:net";
     export default () => { setInterval(() => {}, 10); createServer().listen(0); return "open"; };`,
  );
  const pool = files.pool();
  for (let n = 0; n < 3; n++)
    assert.is(formatResult(await startAttempt(pool, files.spec("open.mjs")).outcome), 'succeeded "open"');
  await pool.close();
});

test("environment changes stay in the thread, and the working directory can't be changed", async () => {
  files.write(
    "env.mjs",
    "export default () => { process.env.KRON_POOL_TEST = 'changed'; return process.env.KRON_POOL_TEST; };",
  );
  files.write("cwd.mjs", "export default () => { process.chdir('/'); };");
  const pool = files.pool();
  assert.is(formatResult(await startAttempt(pool, files.spec("env.mjs")).outcome), 'succeeded "changed"');
  assert.is(process.env.KRON_POOL_TEST, undefined);
  assert.match(
    formatResult(await startAttempt(pool, files.spec("cwd.mjs")).outcome),
    "failed ERR_WORKER_UNSUPPORTED_OPERATION",
  );
});

test.run();
