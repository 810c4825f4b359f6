import { join, relative } from "node:path";
import { pathToFileURL } from "node:url";
import { isDeepStrictEqual } from "node:util";
import * as assert from "uvu/assert";
import type { ModuleTarget } from "../../../src/core/model/items/definition.ts";
import { decodeValue } from "../../../src/core/values/encoded-value.ts";
import { ModuleFile } from "../../../src/runners/module/module-file.ts";
import { systemClock } from "../../../src/system/system.ts";
import { suite } from "../../support/suite.ts";
import { formatResult, ModuleFiles, startAttempt, timeout } from "../module-rig.ts";
import { resultOf } from "../target-rig.ts";

const test = suite("module thread pool");
const files = new ModuleFiles();

test.afterEach(async () => {
  await files.closePools();
});
test.after(() => files.remove());

const endless = files.write("endless.mjs", "export default ({ log }) => { log.info('started'); for (;;); };");
const waits = files.write(
  "waits.mjs",
  "export default ({ signal, log }) => new Promise((_, reject) => { log.info('waiting'); signal.addEventListener('abort', () => reject(signal.reason)); });",
);
const quick = files.write("quick.mjs", "export default ({ payload }) => payload;");

test("a module gets the same context as a callback, and its result is returned", async () => {
  files.write(
    "context.mjs",
    `export default async (context) => {
       context.log.warn("a line", { n: 1 });
       context.progress(0.5, "half");
       const { timerId, runId, attempt, maxAttempts, isManual, missedCount, fencingToken, idempotencyKey } = context;
       const { payload, scheduledAt, signal } = context;
       const facts = { timerId, runId, attempt, maxAttempts, isManual, missedCount, fencingToken, idempotencyKey };
       return { ...facts, payload, at: scheduledAt.getTime(), aborted: signal.aborted };
     };`,
  );
  const spec = files.spec("context.mjs", { payload: { a: [1, new Uint8Array([7])] } });
  const { outcome, runId } = startAttempt(files.pool(), spec);
  const { fencingToken, idempotencyKey } = spec;
  assert.equal(resultOf(await outcome), {
    timerId: "job",
    runId,
    attempt: 1,
    maxAttempts: 3,
    isManual: false,
    missedCount: 0,
    fencingToken,
    idempotencyKey,
    payload: { a: [1, Buffer.of(7)] },
    at: 1_000,
    aborted: false,
  });
  assert.ok(files.logged.some((entry) => isDeepStrictEqual(entry, ["line", runId, "warn", "a line", { n: 1 }])));
  assert.ok(files.logged.some((entry) => entry.join() === ["progress", runId, 0.5, "half"].join()));
});

test("supports named exports, CommonJS and file URLs", async () => {
  files.write("named.mjs", "export const job = () => 'named'; export default () => 'default';");
  files.write("common.cjs", "module.exports = () => 'whole'; module.exports.part = () => 'part';");
  files.write("compiled.cjs", "exports.__esModule = true; exports.default = () => 'compiled';");
  const pool = files.pool();
  const run = async (path: string, exportName = "default") =>
    formatResult(await startAttempt(pool, files.spec(path, { export: exportName })).outcome);
  assert.is(await run("named.mjs", "job"), 'succeeded "named"');
  assert.is(await run("common.cjs"), 'succeeded "whole"');
  assert.is(await run("common.cjs", "part"), 'succeeded "part"');
  assert.is(await run("compiled.cjs"), 'succeeded "compiled"');
  assert.is(await run(new URL(`file://${files.directory}/named.mjs`).href), 'succeeded "default"');
});

test("reports any thrown or rejected value as an error, without killing the thread", async () => {
  files.write("throws.mjs", "export default () => { throw Object.assign(new TypeError('bad'), { code: 'E_BAD' }); };");
  files.write("rejects.mjs", "export default async () => { throw new Error('later'); };");
  files.write("text.mjs", "export default () => { throw 'a string'; };");
  files.write("nothing.mjs", "export default () => Promise.reject(undefined);");
  files.write(
    "getters.mjs",
    "export default () => { throw { get message() { throw new Error('no'); }, toJSON() { throw 1; } }; };",
  );
  files.write(
    "circle.mjs",
    "export default () => { const error = new Error('round'); error.cause = error; throw error; };",
  );
  files.write("odd.mjs", "export default () => { throw new Proxy({}, { get() { throw new Error('trap'); } }); };");
  const pool = files.pool();
  const run = async (path: string) => formatResult(await startAttempt(pool, files.spec(path)).outcome);
  assert.is(await run("throws.mjs"), "failed E_BAD: bad");
  assert.is(await run("rejects.mjs"), "failed Error: later");
  assert.is(await run("text.mjs"), "failed Error: a string");
  assert.is(await run("nothing.mjs"), "failed Error: undefined");
  assert.is(await run("getters.mjs"), "failed Error: The thrown value could not be read");
  assert.is(await run("circle.mjs"), "failed Error: round");
  assert.is(await run("odd.mjs"), "failed Error: The thrown value could not be read");
  assert.is(pool.threadCount(), 1, "none of these kills the thread");
});

test("a result that can't be stored is dropped with a note, and the attempt still succeeds", async () => {
  files.write("function.mjs", "export default () => () => 1;");
  files.write("class.mjs", "class Thing extends Map {} export default async () => new Thing();");
  files.write("huge.mjs", "export default () => 'x'.repeat(50_000_000);");
  files.write("trap.mjs", "export default () => ({ get a() { throw new Error('no'); } });");
  files.write("thenable.mjs", "export default () => ({ then(resolve) { resolve(5); resolve(6); } });");
  files.write(
    "changing.mjs",
    "let n = 0; export default () => ({ get a() { n += 1; return n % 2 === 1 ? 1 : () => 2; } });",
  );
  const pool = files.pool();
  const run = async (path: string) => formatResult(await startAttempt(pool, files.spec(path)).outcome);
  assert.match(await run("function.mjs"), "succeeded null Expected result to be plain data, got a function");
  assert.match(await run("class.mjs"), "succeeded null Expected result to be plain data, got a Thing");
  assert.match(await run("huge.mjs"), "succeeded null The result is too large (limit: 262144 bytes)");
  assert.is(await run("trap.mjs"), "succeeded null The result could not be read");
  assert.is(await run("thenable.mjs"), "succeeded 5");
  assert.match(await run("changing.mjs"), "succeeded");
});

test("abort() aborts the running attempt's signal with the given reason", async () => {
  const { outcome, handle } = startAttempt(files.pool(), files.spec(waits));
  await files.waitForLog("waiting");
  handle.abort(timeout);
  assert.is(formatResult(await outcome), "failed KRON_RUN_TIMEOUT: Took too long");
});

test("abort() immediately fails an attempt that's waiting for a thread", async () => {
  const pool = files.pool();
  const first = startAttempt(pool, files.spec(waits));
  const second = startAttempt(pool, files.spec(quick));
  second.handle.abort(timeout);
  assert.is(formatResult(await second.outcome), "failed KRON_RUN_TIMEOUT: Took too long");
  first.handle.abort(timeout);
  await first.outcome;
});

test("only attempts that have a thread report an execution time", async () => {
  const pool = files.pool();
  files.logged.length = 0;
  const submittedAtMs = systemClock().monotonicMs();
  const [first, ...others] = Array.from({ length: 8 }, () => startAttempt(pool, files.spec(waits)));
  await files.waitForLog("waiting");
  const executingMs = first?.handle.executingMs?.() ?? Number.NaN;
  assert.ok(executingMs >= 0 && executingMs <= systemClock().monotonicMs() - submittedAtMs, `${executingMs} ms`);
  assert.equal(
    others.map(({ handle }) => handle.executingMs?.()),
    others.map(() => undefined),
  );
  files.logged.length = 0;
  first?.handle.abort(timeout);
  await files.waitForLog("waiting");
  assert.is(others.filter(({ handle }) => handle.executingMs?.() !== undefined).length, 1);
  for (const { handle } of others) handle.abort(timeout);
  await Promise.all(others.map(({ outcome }) => outcome));
});

test("a module in a deleted release directory is loaded from the current release", () => {
  for (const name of ["41/api/old.mjs", "42/api/jobs/mail.mjs", "42/api/old.mjs"]) files.write(`releases/${name}`, "");
  const releases = join(files.directory, "releases");
  const pathOf = (path: string, baseDir = join(releases, "42", "api")): string => {
    const file = new ModuleFile(files.spec(path).target as ModuleTarget, baseDir);
    return relative(releases, file.path);
  };
  const mail = join(releases, "40", "api", "jobs", "mail.mjs");
  assert.is(pathOf(mail), join("42", "api", "jobs", "mail.mjs"));
  assert.is(pathOf(pathToFileURL(mail).href), join("42", "api", "jobs", "mail.mjs"));
  // Paths are left alone if their release still exists, no release has the file, or they're outside the app.
  assert.is(pathOf(join(releases, "41", "api", "old.mjs")), join("41", "api", "old.mjs"));
  assert.is(pathOf(join(releases, "41", "api", "jobs", "mail.mjs")), join("41", "api", "jobs", "mail.mjs"));
  assert.is(pathOf(join(releases, "40", "api", "none.mjs")), join("40", "api", "none.mjs"));
  assert.is(pathOf(join(releases, "40", "web", "jobs", "mail.mjs")), join("40", "web", "jobs", "mail.mjs"));
  assert.is(pathOf(mail, releases), join("40", "api", "jobs", "mail.mjs"));
});

test("terminate() kills only the thread that's stuck in a loop", async () => {
  const pool = files.pool({ threads: 2 });
  files.logged.length = 0;
  const loop = startAttempt(pool, files.spec(endless));
  const other = startAttempt(pool, files.spec(waits));
  await Promise.all([files.waitForLog("started"), files.waitForLog("waiting")]);
  loop.handle.abort(timeout);
  loop.handle.terminate?.();
  assert.is(formatResult(await loop.outcome), "failed thread-terminated KRON_RUN_TIMEOUT: Took too long");
  assert.is(formatResult(await startAttempt(pool, files.spec(quick, { payload: 1 })).outcome), "succeeded 1");
  other.handle.abort(timeout);
  assert.is(formatResult(await other.outcome), "failed KRON_RUN_TIMEOUT: Took too long");
});

test("close() interrupts both running and waiting attempts", async () => {
  const pool = files.pool();
  files.logged.length = 0;
  const loop = startAttempt(pool, files.spec(endless));
  await files.waitForLog("started");
  const waiting = startAttempt(pool, files.spec(quick));
  await pool.close();
  assert.match(formatResult(await loop.outcome), "lost KRON_STOPPED");
  assert.match(formatResult(await waiting.outcome), "lost KRON_STOPPED");
  assert.match(formatResult(await startAttempt(pool, files.spec(quick)).outcome), "failed KRON_STOPPED");
});

const thread = files.write(
  "thread.mjs",
  "import { threadId } from 'node:worker_threads'; let runs = 0; export default () => { runs += 1; return [threadId, runs]; };",
);

/** Runs the module `count` times in sequence, and returns each run's thread ID and that thread's run count. */
async function threadsOf(count: number, options: Parameters<ModuleFiles["spec"]>[1]): Promise<[number, number][]> {
  const pool = files.pool();
  const pairs: [number, number][] = [];
  for (let n = 0; n < count; n++) {
    const outcome = await startAttempt(pool, files.spec(thread, options)).outcome;
    pairs.push((outcome.kind === "succeeded" ? decodeValue(outcome.result) : undefined) as [number, number]);
  }
  return pairs;
}

test("reuses a thread between runs, preserving module state", async () => {
  const pairs = await threadsOf(5, {});
  assert.is(new Set(pairs.map(([id]) => id)).size, 1);
  assert.equal(
    pairs.map(([, runs]) => runs),
    [1, 2, 3, 4, 5],
  );
});

test("an AsyncLocalStorage context doesn't leak into the thread's next run", async () => {
  files.write(
    "enters.mjs",
    `import { AsyncLocalStorage } from "node:async_hooks";
    const user = new AsyncLocalStorage();
    export default () => {
      const before = user.getStore();
      user.enterWith("alice");
      return before;
    };`,
  );
  const pool = files.pool();
  for (const count of [1, 200, 50]) {
    const runs = Array.from({ length: count }, () => startAttempt(pool, files.spec("enters.mjs")).outcome);
    assert.equal((await Promise.all(runs)).map(formatResult), Array(count).fill("succeeded null"));
  }
});

test("replaces a thread after maxRunsPerThread runs, even with a backlog", async () => {
  const pairs = await threadsOf(7, { maxRunsPerThread: 3 });
  assert.equal(
    pairs.map(([, runs]) => runs),
    [1, 2, 3, 1, 2, 3, 1],
  );
  const pool = files.pool();
  const all = await Promise.all(
    Array.from({ length: 60 }, () => startAttempt(pool, files.spec(thread, { maxRunsPerThread: 20 })).outcome),
  );
  const counts = all.map((outcome) =>
    outcome.kind === "succeeded" ? (decodeValue(outcome.result) as [number, number])[1] : 0,
  );
  assert.ok(Math.max(...counts) <= 20, String(Math.max(...counts)));
  assert.is(counts.filter((count) => count === 1).length, 3);
});

test("a module with a different heap limit replaces the idle thread", async () => {
  const pool = files.pool();
  const idOf = async (maxHeapMb: number): Promise<unknown> => {
    const outcome = await startAttempt(pool, files.spec(thread, { maxHeapMb })).outcome;
    return outcome.kind === "succeeded" && (decodeValue(outcome.result) as number[])[0];
  };
  const first = await idOf(0);
  const second = await idOf(64);
  assert.is.not(first, second);
  assert.is(await idOf(64), second);
  assert.is(pool.threadCount(), 1);
});

test("the threads limit applies across all heap limits", async () => {
  const pool = files.pool();
  files.logged.length = 0;
  const first = startAttempt(pool, files.spec(waits));
  const second = startAttempt(pool, files.spec(quick, { maxHeapMb: 64 }));
  await files.waitForLog("waiting");
  assert.equal([pool.threadCount(), second.handle.executingMs?.()], [1, undefined]);
  first.handle.abort(timeout);
  assert.is(formatResult(await second.outcome), "succeeded null");
});

test("one thread loads a new module, and an attempt aborted during the load never starts", async () => {
  files.write(
    "gated.mjs",
    `import { existsSync } from "node:fs";
     console.log("at the gate");
     while (!existsSync(new URL("gate", import.meta.url)));
     export default () => "started";`,
  );
  const pool = files.pool({ threads: 2 });
  const [first, second] = [startAttempt(pool, files.spec("gated.mjs")), startAttempt(pool, files.spec("gated.mjs"))];
  await files.waitForLog("at the gate");
  assert.is(pool.threadCount(), 1);
  first.handle.abort(timeout);
  files.write("gate", "");
  assert.is(formatResult(await first.outcome), "failed KRON_RUN_TIMEOUT: Took too long");
  assert.is(formatResult(await second.outcome), 'succeeded "started"');
});

test("a long attempt doesn't delay the others while a thread is free", async () => {
  const pool = files.pool({ threads: 2 });
  files.write(
    "uneven.mjs",
    "export default ({ payload, signal }) => payload === 'long' ? new Promise((resolve) => signal.addEventListener('abort', () => resolve())) : undefined;",
  );
  const payloads = ["long", ...Array(100).fill(null)];
  const [long, ...others] = payloads.map((payload) => startAttempt(pool, files.spec("uneven.mjs", { payload })));
  await Promise.all(others.map(({ outcome }) => outcome));
  long?.handle.abort(timeout);
  assert.is(formatResult((await long?.outcome) ?? { kind: "lost", error: undefined }), "succeeded null");
});

test("retries a module that failed to load while one of its earlier attempts is still running", async () => {
  let jumpMs = 0;
  const clock = systemClock();
  const pool = files.pool({ threads: 2, clock: { ...clock, monotonicMs: () => clock.monotonicMs() + jumpMs } });
  files.write(
    "repaired.mjs",
    `export default ({ signal, log }) => new Promise((resolve) => {
       signal.addEventListener("abort", () => resolve("old"));
       log.info("the old one has started");
     });`,
  );
  const old = startAttempt(pool, files.spec("repaired.mjs"));
  await files.waitForLog("the old one has started");
  for (const [source, expected] of [
    ["throw new Error('broken');", /^failed KRON_MODULE_UNUSABLE/],
    ["export default () => 'repaired';", /^succeeded "repaired"/],
  ] as const) {
    files.write("repaired.mjs", source);
    // The pool checks the file for changes once a second.
    jumpMs += 1_000;
    assert.match(formatResult(await startAttempt(pool, files.spec("repaired.mjs")).outcome), expected);
  }
  old.handle.abort(timeout);
  assert.is(formatResult(await old.outcome), 'succeeded "old"');
});

test("with one thread, modules take turns", async () => {
  const pool = files.pool();
  const finished: string[] = [];
  files.write("slow.mjs", "export default () => new Promise((resolve) => setTimeout(resolve, 5));");
  files.write("slow-2.mjs", "export default () => new Promise((resolve) => setTimeout(resolve, 5));");
  const run = async (path: string): Promise<void> => {
    await startAttempt(pool, files.spec(path)).outcome;
    finished.push(path);
  };
  await Promise.all([
    ...Array.from({ length: 10 }, () => run("slow.mjs")),
    ...Array.from({ length: 3 }, () => run("slow-2.mjs")),
  ]);
  assert.ok(finished.lastIndexOf("slow-2.mjs") < 9, finished.join());
});

test("thousands of attempts across several modules each return their own result", async () => {
  const pool = files.pool({ threads: 3 });
  for (let m = 0; m < 5; m++) {
    files.write(
      `many-${m}.mjs`,
      `export default ({ payload }) => ${m % 2 === 0 ? "" : "Promise.resolve"}(payload + ${m});`,
    );
  }
  const results = await Promise.all(
    Array.from(
      { length: 5_000 },
      (_, n) => startAttempt(pool, files.spec(`many-${n % 5}.mjs`, { payload: n })).outcome,
    ),
  );
  for (const [n, outcome] of results.entries()) assert.is(formatResult(outcome), `succeeded ${n + (n % 5)}`);
});

test.run();
