import { existsSync, mkdirSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import * as assert from "uvu/assert";
import { RunLogs } from "../../src/output/run-logs.ts";
import { VirtualClock } from "../../src/testing.ts";
import { suite } from "../support/suite.ts";
import { createLogDirectory, runId, runsIn, writeRunLog } from "./log-directory.ts";

const test = suite("logs/run-logs");
const start = Date.parse("2026-03-01T00:00:00Z");
const dayMs = 86_400_000;
const disposals: (() => void)[] = [];

test.after(() => {
  for (const dispose of disposals) dispose();
});

/** `clockErrorMs` is how far the wall clock is ahead of trusted time. */
function createRunLogs(limits: { runs?: number; ageMs?: number; bytes?: number } = {}, clockErrorMs = 0) {
  const { path, dispose } = createLogDirectory();
  disposals.push(dispose);
  const clock = new VirtualClock("2026-03-01T00:00:00Z");
  const warnings: string[] = [];
  const noop = (): void => undefined;
  const logger = { debug: noop, info: noop, error: noop, warn: (_: object, text: string) => warnings.push(text) };
  const logs = new RunLogs({
    dataDir: path,
    clock,
    logger,
    trustedNowMs: () => clock.nowMs() - clockErrorMs,
    limits: { runBytes: 1_000, runs: 20, ageMs: 7 * dayMs, bytes: 64 * 1024 * 1024, ...limits },
  });
  return { path, clock, logs, warnings };
}

test("fileFor() returns the same path for every attempt of a run, without touching the disk", () => {
  const { path, logs } = createRunLogs();
  const file = logs.fileFor("Report:daily", "run_1");
  assert.match(file.path, /\/logs\/runs\/report_daily~[0-9a-f]{32}\/run_1\.log$/);
  assert.is(file.maxBytes, 1_000);
  assert.is(logs.fileFor("Report:daily", "run_1").path, file.path);
  assert.is(existsSync(join(path, "logs")), false);
});

test("retains only each timer's newest logs", async () => {
  const { path, clock, logs } = createRunLogs({ runs: 3 });
  for (let run = 1; run <= 5; run += 1) writeRunLog(path, "t", runId(run * 30), 10, start - run);
  logs.fileFor("t", runId(150));
  await clock.advance("6s");
  assert.equal(
    runsIn(path, "t"),
    [90, 120, 150].map((run) => `${runId(run)}.log`),
  );
  assert.is(logs.bytes, 3 * 4_096);
  writeRunLog(path, "t", runId(180), 10, start);
  logs.fileFor("t", runId(180));
  await clock.advance("6s");
  assert.equal(
    runsIn(path, "t"),
    [120, 150, 180].map((run) => `${runId(run)}.log`),
  );
});

test("prunes expired logs and empty directories, including those of inactive timers", async () => {
  const { path, clock, logs } = createRunLogs();
  writeRunLog(path, "old", runId(1), 10, start - 8 * dayMs);
  writeRunLog(path, "mixed", runId(2), 10, start - 8 * dayMs);
  writeRunLog(path, "mixed", runId(3), 10, start - 6 * dayMs);
  logs.fileFor("another", runId(4));
  await clock.advance("10s");
  assert.is(existsSync(join(path, "logs/runs/old")), false);
  assert.equal(runsIn(path, "mixed"), [`${runId(3)}.log`]);
  await clock.advance("2d");
  assert.is(existsSync(join(path, "logs/runs/mixed")), false);
  assert.is(logs.bytes, 0);
});

test("doesn't expire logs after a forward clock step", async () => {
  const { path, clock, logs } = createRunLogs({}, 365 * dayMs);
  writeRunLog(path, "t", runId(1), 10, start);
  clock.stepWallClock("365d");
  logs.fileFor("t", runId(2));
  await clock.advance("10s");
  assert.equal(runsIn(path, "t"), [`${runId(1)}.log`]);
});

test("prunes the oldest logs across all timers when over the size limit, counting whole blocks", async () => {
  const { path, clock, logs } = createRunLogs({ bytes: 10 * 4_096 });
  for (let run = 0; run < 12; run += 1) writeRunLog(path, `t${run % 4}`, runId(run), 1, start - 1_000 + run);
  logs.fileFor("t0", runId(8));
  await clock.advance("10s");
  const remaining = [0, 1, 2, 3].flatMap((timer) => runsIn(path, `t${timer}`)).sort();
  assert.equal(
    remaining,
    [3, 4, 5, 6, 7, 8, 9, 10, 11].map((run) => `${runId(run)}.log`),
  );
  assert.is(logs.bytes, 9 * 4_096);
});

test("limits the work done in each pruning step", async () => {
  const { path, clock, logs } = createRunLogs({ runs: 1 });
  const timers = 200;
  for (let timer = 0; timer < timers; timer += 1) {
    for (const run of [1, 2]) writeRunLog(path, `t${timer}`, runId(timer * 2 + run), 1, start);
  }
  const overLimit = () =>
    Array.from({ length: timers }, (_, timer) => runsIn(path, `t${timer}`).length).filter((n) => n > 1);
  logs.fileFor("t0", runId(2));
  await clock.advance("5s");
  await clock.advance(100);
  const after = overLimit().length;
  assert.ok(after > 150 && after < timers, `${after} directories are still over the limit`);
  await clock.advance("5s");
  assert.is(overLimit().length, 0);
});

test("leaves unrelated files alone", async () => {
  const { path, clock, logs } = createRunLogs({ runs: 1, ageMs: 1 });
  writeRunLog(path, "t", runId(1), 1, start - dayMs);
  writeFileSync(join(path, "logs/runs/t/notes.txt"), "mine");
  writeFileSync(join(path, "logs/runs/stray"), "mine");
  logs.fileFor("t", runId(2));
  await clock.advance("10s");
  assert.equal(runsIn(path, "t"), ["notes.txt"]);
  assert.is(existsSync(join(path, "logs/runs/stray")), true);
});

test("warns once about logs that it can't remove", async () => {
  const { path, clock, logs, warnings } = createRunLogs({ runs: 1 });
  mkdirSync(join(path, "logs/runs/t", `${runId(1)}.log`), { recursive: true });
  mkdirSync(join(path, "logs/runs/t", `${runId(2)}.log`), { recursive: true });
  logs.fileFor("t", runId(3));
  await clock.advance("2h");
  assert.equal(warnings, ["Cannot enforce the retention limits for run logs"]);
});

test("still prunes after thousands of timers run without output", async () => {
  const { path, clock, logs } = createRunLogs({ runs: 1 });
  for (const run of [1, 2]) writeRunLog(path, "t", runId(run), 1, start);
  for (let timer = 0; timer < 10_500; timer += 1) logs.fileFor(`silent${timer}`, runId(3));
  logs.fileFor("t", runId(2));
  await clock.advance("1m");
  assert.equal(runsIn(path, "t"), [`${runId(2)}.log`]);
});

test("prunes inactive timers' logs while other runs start continuously", async () => {
  const { path, clock, logs } = createRunLogs();
  writeRunLog(path, "old", runId(1), 10, start - 8 * dayMs);
  for (let run = 2; run < 200; run += 1) {
    logs.fileFor("busy", runId(run));
    await clock.advance(50);
  }
  assert.is(existsSync(join(path, "logs/runs/old")), false);
});

test("enforces the size limit while sweeps use up every step", async () => {
  const { path, clock, logs } = createRunLogs({ runs: 1_000, bytes: 100 * 4_096 });
  for (let run = 1; run <= 200; run += 1) {
    logs.fileFor("busy", runId(run));
    writeRunLog(path, "busy", runId(run), 1, start + run);
    await clock.advance(100);
  }
  // Allow for the runs since the last sweep.
  const { length } = runsIn(path, "busy");
  assert.ok(length <= 160, `${length} logs remain`);
});

test("expires the log of a job that first prints after its directory was swept", async () => {
  const { path, clock, logs } = createRunLogs();
  logs.fileFor("slow", runId(1));
  await clock.advance("10s");
  writeRunLog(path, "slow", runId(1), 10, clock.nowMs());
  await clock.advance("8d");
  assert.equal(runsIn(path, "slow"), []);
});

test("close() stops pruning", async () => {
  const { path, clock, logs } = createRunLogs({ runs: 1 });
  for (const run of [1, 2]) writeRunLog(path, "t", runId(run), 1, start);
  logs.fileFor("t", runId(2));
  logs.close();
  logs.fileFor("t", runId(3));
  await clock.advance("1m");
  assert.is(runsIn(path, "t").length, 2);
});

test.run();
