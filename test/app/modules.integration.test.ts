/** End-to-end tests of module targets, in threads and in host processes. */

import { existsSync, mkdirSync, readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import * as assert from "uvu/assert";
import { until } from "../../scripts/harness/deadline.ts";
import { isAlive } from "../../scripts/harness/processes.ts";
import { systemClock } from "../../src/system/system.ts";
import { codeOf, createKron, freshDirectory, removeDirectories } from "../support/runtimes.ts";
import { Kron } from "../support/shipped.ts";
import { suite } from "../support/suite.ts";
import { outcomeOf, withKron } from "./target-runs.ts";

const test = suite("module targets");
const baseDir = freshDirectory();

mkdirSync(baseDir, { recursive: true });
test.after(removeDirectories);

function write(name: string, source: string): string {
  writeFileSync(join(baseDir, name), source);
  return name;
}

write(
  "report.mjs",
  `export async function report({ payload, attempt, log, progress, idempotencyKey }) {
     console.log("working on", payload.name);
     log.info("halfway", { n: 1 });
     progress(0.5, "half");
     if (attempt === 1 && payload.flaky) throw new Error("try again");
     return { name: payload.name, attempt, pid: process.pid, key: idempotencyKey };
   }`,
);

for (const isolate of ["thread", "process"] as const) {
  test(`with isolate ${isolate}, a module runs, retries, and records its result, log lines and output`, async () => {
    await withKron({ baseDir, threads: 2 }, async (kron, dataDir) => {
      const lines: unknown[] = [];
      kron.on("log", ({ level, message, fields, attempt }) => lines.push([level, message, fields, attempt]));
      kron.on("job:progress", ({ fraction, note, attempt }) => lines.push([fraction, note, attempt]));
      const entry = await outcomeOf(kron, "report", {
        module: "report.mjs",
        export: "report",
        isolate,
        payload: { name: "june", flaky: true },
        retry: { maxAttempts: 2, base: 1 },
      });
      assert.is(entry.outcome, "SUCCEEDED");
      const { pid, key, ...rest } = entry.result as Record<string, unknown>;
      assert.equal(rest, { name: "june", attempt: 2 });
      assert.is(pid === process.pid, isolate !== "process");
      assert.match(String(key), /^report:\d{4}-/);
      assert.is(entry.failures[0]?.error.message, "try again");
      assert.match(entry.failures[0]?.error.stack ?? "", "report.mjs");
      assert.equal(lines, [
        ["info", "halfway", { n: 1 }, 1],
        [0.5, "half", 1],
        ["info", "halfway", { n: 1 }, 2],
        [0.5, "half", 2],
      ]);
      const log = readFileSync(join(dataDir, "logs", "runs", "report", `${entry.runId}.log`), "utf8");
      assert.is(log.split("working on june\n").length, 3);
    });
  });
}

test("a timeout terminates the thread of an infinite loop, and the history records that", async () => {
  write("endless.mjs", "export default () => { for (;;); };");
  write("pid.mjs", "export default () => process.pid;");
  await withKron({ baseDir }, async (kron) => {
    const entry = await outcomeOf(kron, "loop", { module: "endless.mjs", timeout: 3_000, grace: 50 });
    assert.equal([entry.failures[0]?.outcome, entry.failures[0]?.termination], ["TIMED_OUT", "thread-terminated"]);
    assert.is((await outcomeOf(kron, "after", { module: "pid.mjs" })).result, process.pid);
  });
});

write(
  "gate.mjs",
  `import { existsSync } from "node:fs";
   export default ({ payload, log }) => new Promise((resolve) => {
     if (typeof payload !== "string") return resolve();
     log.info("holds the thread");
     const poll = setInterval(() => {
       if (!existsSync(payload)) return;
       clearInterval(poll);
       resolve();
     }, 5);
   });`,
);

for (const isolate of ["thread", "process"] as const) {
  test(`with isolate ${isolate}, time spent waiting for a thread doesn't count toward the timeout`, async () => {
    await withKron({ baseDir, threads: 1 }, async (kron) => {
      const gate = join(baseDir, `gate-${isolate}`);
      const options = { after: 0, module: "gate.mjs", isolate, retry: false } as const;
      const threadHeld = new Promise((resolve) => kron.on("log", resolve));
      const allFinished = new Promise<void>((resolve) => {
        let remaining = 8;
        kron.on("run", ({ type }) => {
          if (type === "RUN_SUCCEEDED" || type === "RUN_DEAD") remaining -= 1;
          if (remaining === 0) resolve();
        });
      });
      await kron.schedule("holds", { ...options, payload: gate });
      await threadHeld;
      const clock = systemClock();
      const ids = Array.from({ length: 7 }, (_, n) => `waits-${n}`);
      // The timeout is long enough for a no-op attempt on a busy machine.
      for (const id of ids) await kron.schedule(id, { ...options, timeout: 2_000, grace: 0 });
      const scheduledMs = clock.monotonicMs();
      await until(() => clock.monotonicMs() > scheduledMs + 2_500, "the timeouts would have expired");
      assert.is((await kron.timers.history(ids[0] ?? "")).length, 0, "the job is still waiting");
      writeFileSync(gate, "");
      await allFinished;
      for (const id of ids) assert.is((await kron.timers.history(id))[0]?.outcome, "SUCCEEDED", id);
    });
  });
}

test("a module that crashes is interrupted and retried, and one that can't be loaded fails", async () => {
  write("exits.mjs", "export default ({ attempt }) => { if (attempt === 1) process.exit(7); return 'second'; };");
  write(
    "crashes.mjs",
    "export default ({ attempt }) => { if (attempt === 1) process.kill(process.pid, 'SIGKILL'); return 'second'; };",
  );
  await withKron({ baseDir }, async (kron) => {
    const retry = { maxAttempts: 2, base: 1 };
    const exits = await outcomeOf(kron, "exits", { module: "exits.mjs", retry });
    assert.equal([exits.result, exits.failures[0]?.outcome], ["second", "LOST"]);
    const crashes = await outcomeOf(kron, "crashes", { module: "crashes.mjs", isolate: "process", retry });
    assert.equal([crashes.result, crashes.failures[0]?.outcome], ["second", "LOST"]);
    const missing = await outcomeOf(kron, "missing", { module: "missing.mjs", retry });
    assert.is(missing.outcome, "DEAD");
    assert.is(missing.failures[0]?.outcome, "FAILED");
    assert.is(missing.failures[0]?.error.code, "KRON_MODULE_UNUSABLE");
  });
});

test("a result that can't be stored is replaced by a note", async () => {
  write("function.mjs", "export default () => () => 1;");
  await withKron({ baseDir }, async (kron) => {
    const entry = await outcomeOf(kron, "t", { module: "function.mjs" });
    assert.is(entry.outcome, "SUCCEEDED");
    assert.match(entry.resultOmittedReason ?? "", "Expected result to be plain data, got a function");
  });
});

test("shutdown() stops modules in threads and hosts, and leaves no processes behind", async () => {
  write(
    "stuck.mjs",
    "import { writeFileSync } from 'node:fs'; export default ({ timerId }) => { writeFileSync(new URL(timerId + '.pid', import.meta.url), String(process.pid)); for (;;); };",
  );
  const kron = createKron({ baseDir, threads: 2 });
  await kron.start();
  await kron.schedule("in-thread", { after: 0, module: "stuck.mjs" });
  await kron.schedule("in-host", { after: 0, module: "stuck.mjs", isolate: "process" });
  const pidOf = (id: string): number => {
    const path = join(baseDir, `${id}.pid`);
    return existsSync(path) ? Number(readFileSync(path, "utf8")) : 0;
  };
  await until(() => pidOf("in-thread") > 0 && pidOf("in-host") > 0, "both modules are running");
  assert.is.not(pidOf("in-host"), process.pid);
  await kron.shutdown({ drain: 0 }).catch(() => undefined);
  assert.is(isAlive(pidOf("in-host")), false);
});

test("validates the threads option", async () => {
  for (const threads of [0, 257, 1.5, "2"]) {
    assert.is(await codeOf(() => new Kron({ threads: threads as number })), "KRON_OPTION_INVALID");
  }
  assert.is(await codeOf(() => new Kron({ threads: 256 })), "none");
});

test.run();
