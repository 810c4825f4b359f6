/** Imports what the last pre-release build printed for `kron export --history`. Never regenerate those files. */

import assert from "node:assert/strict";
import { existsSync, readFileSync, writeFileSync } from "node:fs";
import { repositoryPath } from "../../scripts/harness/repository-path.ts";
import { kronAsync } from "../bin/kron-process.ts";
import { type Deployment, deploy, modes, skipReasonOf } from "../support/modes.ts";
import { freshDirectory } from "../support/runtimes.ts";
import { Kron } from "../support/shipped.ts";
import { suite } from "../support/suite.ts";
import { frozenOptions, runCli } from "./frozen-data.ts";

const test = suite("pre-release exports");
const source = repositoryPath("test/golden/unsupported/format-6");

test("keeps the steps and waits of format 1's jobs", async () => {
  const dataDir = freshDirectory();
  await runCli("import", `${source}/export-with-steps.jsonl`, "--data-dir", dataDir);
  await runCli("doctor", "--data-dir", dataDir);

  await using kron = new Kron({ ...frozenOptions, dataDir });
  await kron.start();
  for (const id of ["onboard-1", "refund-waiting"]) assert.ok((await kron.jobs.get(id))?.waitingFor, id);
});

test("imports format 1's timers and queues, and runs its jobs", async () => {
  const dataDir = freshDirectory();
  const summary = JSON.parse(await runCli("import", `${source}/export.jsonl`, "--json", "--data-dir", dataDir));
  assert.deepEqual([summary.created, summary.finishedTimers, summary.historyLines], [6, 7, 9]);

  await using kron = new Kron({ ...frozenOptions, dataDir });
  const mail = kron.queue("mail", { concurrency: 4 });
  kron.task("receipt", { queue: "mail" }, ({ payload }) => payload);
  kron.task("report", async ({ dependencies }) => (await dependencies()).map(({ result }) => result));
  await kron.start();

  assert.strictEqual((await kron.timers.get("leap-report"))?.state, "paused");
  assert.deepEqual(await kron.timers.nextRuns("invoices", 1), [new Date("2100-01-31T09:00Z")]);
  assert.strictEqual((await kron.tenant("acme").jobs.get("renewal"))?.dueAtMs, Date.UTC(2100, 0));

  const { pause, override } = await mail.status();
  assert.deepEqual([pause?.reason, override?.limits], ["Outage", { concurrency: 7 }]);
  await mail.resume();
  const receipt = { to: "美咲@example.org", paidAt: new Date(0), cents: 2n ** 60n };
  assert.deepEqual((await kron.jobs.finished("summary")).result, [receipt]);
});

type Line = Record<string, unknown>;

const parseLines = (text: string): Line[] =>
  text
    .trim()
    .split("\n")
    .map((line) => JSON.parse(line));
const exported = parseLines(readFileSync(`${source}/export.jsonl`, "utf8"));

function writeExport(lines: readonly Line[]): string {
  const path = `${freshDirectory()}.jsonl`;
  writeFileSync(path, lines.map((line) => `${JSON.stringify(line)}\n`).join(""));
  return path;
}

/** Returns the runs among an export's lines, without what an import doesn't keep or a later build adds. */
function runsOf(lines: readonly Line[]): Line[] {
  return lines
    .filter(({ kind }) => kind === "history")
    .map(({ steps, timeline, jobStatus, canRetry, timer, stored, ...run }) => run);
}

/** The fixture's history, as if these jobs had been evicted, which leaves them without a line of their own. */
function withEvicted(...ids: readonly unknown[]): Line[] {
  return exported.filter(({ id }) => !ids.includes(id)).map(({ timers, ...line }) => line);
}

async function importFile(path: string, ...flags: readonly string[]) {
  return JSON.parse(await runCli("import", path, "--json", "--on-conflict", "skip", ...flags));
}

async function checkFinishedJobs(kron: Deployment["kron"]): Promise<void> {
  kron.queue("mail", { concurrency: 4 });
  const calls: unknown[] = [];
  const receipt = kron.task("receipt", { queue: "mail" }, ({ payload }) => calls.push(payload));

  const { state, result, payload } = (await kron.jobs.get("receipt-1")) ?? {};
  assert.deepEqual([state, result, payload], ["completed", { sentTo: "ada@example.org" }, { to: "ada@example.org" }]);
  assert.strictEqual((await receipt.enqueue({}, { id: "receipt-1" })).isDuplicate, true);
  assert.deepEqual(
    (await kron.timers.history("leap-report")).map((run) => run.result),
    [{ rows: 12 }],
  );

  await assert.rejects(kron.jobs.retry("refund-dead"), { code: "KRON_JOB_STATE", message: /"refund-dead".*imported/ });
  await assert.rejects(kron.jobs.retry("refund-dead", { startOver: true }), { message: /imported/ });
  // Nothing in the export says that this one had no dependencies, or which key it ran with.
  await assert.rejects(kron.jobs.retry("bounce-1"), { code: "KRON_JOB_STATE", message: /"bounce-1".*imported/ });
  assert.deepEqual(calls, []);
}

for (const mode of modes.filter((each) => /^(embedded|server|cluster follower|postgres leader)$/.test(each))) {
  if (skipReasonOf(mode) !== undefined) continue;

  test(`imports the history once, with its finished jobs (${mode})`, async () => {
    const { kron, cliFlags, close } = await deploy(mode, { history: frozenOptions.history });
    try {
      for (const _ of ["first", "again"])
        assert.strictEqual((await importFile(`${source}/export.jsonl`, ...cliFlags)).historyImported, 9);

      assert.deepEqual(runsOf(parseLines(await runCli("export", "--history", ...cliFlags))), runsOf(exported));
      assert.match(await runCli("search", "Mailbox", ...cliFlags), /bounce-1/);
      await checkFinishedJobs(kron);
      await runCli("doctor", ...cliFlags);
    } finally {
      await close();
    }
  });
}

test("this build's export describes evicted jobs, so they survive a second move", async () => {
  const [first, dataDir] = [freshDirectory(), freshDirectory()];
  await importFile(`${source}/export.jsonl`, "--data-dir", first);
  const lines = parseLines(await runCli("export", "--history", "--data-dir", first));
  await importFile(writeExport(lines), "--data-dir", dataDir);

  await using kron = new Kron({ ...frozenOptions, dataDir });
  await kron.start();
  await checkFinishedJobs(kron);
});

test("a job that has only history lines is no task's, and keeps its ID until it's removed", async () => {
  const dataDir = freshDirectory();
  await importFile(writeExport(withEvicted("receipt-1", "bounce-1", "onboard-1")), "--data-dir", dataDir);

  await using kron = new Kron({ ...frozenOptions, dataDir });
  const receipt = kron.task("receipt", () => "sent again");
  await kron.start();

  for (const id of ["receipt-1", "bounce-1", "onboard-1"])
    await assert.rejects(receipt.enqueue({}, { id }), { code: "KRON_ID_TAKEN" });
  await assert.rejects(kron.jobs.retry("bounce-1"), { code: "KRON_JOB_STATE", message: /imported/ });

  await kron.jobs.remove("receipt-1");
  assert.strictEqual(await (await receipt.enqueue({}, { id: "receipt-1" })).result(), "sent again");
});

test("resumes an interrupted import, and adds no row twice", async () => {
  const dataDir = freshDirectory();
  await importFile(writeExport(exported.toSpliced(-9, 4)), "--data-dir", dataDir);
  assert.strictEqual((await importFile(`${source}/export.jsonl`, "--data-dir", dataDir)).historyImported, 9);

  const other = writeExport(exported.slice(0, -1));
  assert.strictEqual((await importFile(other, "--on-conflict", "skip", "--data-dir", dataDir)).historyImported, 8);
  assert.deepEqual(runsOf(parseLines(await runCli("export", "--history", "--data-dir", dataDir))), runsOf(exported));
});

test("an earlier run doesn't make a waiting job count as finished", async () => {
  const dataDir = freshDirectory();
  const earlier = { ...exported.at(-1), timerId: "receipt-2", jobId: "receipt-2" };
  const { created, historyImported } = await importFile(writeExport([...exported, earlier]), "--data-dir", dataDir);
  assert.deepEqual([created, historyImported], [6, 9]);
});

test("an invalid history line fails the whole import", async () => {
  const dataDir = freshDirectory();
  const changes = [
    { outcome: "OK" },
    { finishedAtMs: "now" },
    { failures: [{ error: {} }] },
    { runId: "x" },
    { timer: 1 },
  ];
  const path = writeExport([...exported, ...changes.map((change) => ({ ...exported.at(-1), ...change }))]);

  const { exitCode, stdout } = await kronAsync(["import", path, "--json", "--data-dir", dataDir]);
  assert.deepEqual([exitCode, JSON.parse(stdout).problemCount, existsSync(dataDir)], [2, changes.length, false]);
});

test.run();
