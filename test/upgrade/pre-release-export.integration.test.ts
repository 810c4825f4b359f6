/** Imports what the last pre-release build printed for `kron export --history`. Never regenerate those files. */

import assert from "node:assert/strict";
import { existsSync } from "node:fs";
import { repositoryPath } from "../../scripts/harness/repository-path.ts";
import { kronAsync } from "../bin/kron-process.ts";
import { freshDirectory } from "../support/runtimes.ts";
import { Kron } from "../support/shipped.ts";
import { suite } from "../support/suite.ts";
import { frozenOptions, runCli } from "./frozen-data.ts";

const test = suite("pre-release exports");
const source = repositoryPath("test/golden/unsupported/format-6");

test("names each job that has steps, a wait, or a signal, and imports nothing", async () => {
  const dataDir = freshDirectory();
  const path = `${source}/export-with-steps.jsonl`;
  const { exitCode, stdout } = await kronAsync(["import", path, "--json", "--data-dir", dataDir]);

  const { problems } = JSON.parse(stdout) as { problems?: { message: string }[] };
  assert.deepEqual(
    problems?.map(({ message }) => /"(.+?)".*export again/.exec(message)?.[1]),
    ["payout", "onboard-1", "refund-waiting", "refund-approved"],
  );
  assert.deepEqual([exitCode, existsSync(dataDir)], [2, false]);
});

test("imports the rest once those are cancelled, and runs its jobs", async () => {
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

test.run();
