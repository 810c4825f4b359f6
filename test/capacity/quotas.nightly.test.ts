/**
 * Tries each row of the quota table just under its limit, just over, and far over, in a process with a small heap. The call
 * has to work, or else be refused, and never crash, hang, or repeat.
 */

import { deepEqual, ok } from "node:assert/strict";
import { execFile } from "node:child_process";
import { existsSync, readFileSync } from "node:fs";
import { promisify } from "node:util";
import { PostgresServer, postgresMissing } from "../../scripts/harness/postgres-server.ts";
import { repositoryPath } from "../../scripts/harness/repository-path.ts";
import { freshDirectory } from "../support/runtimes.ts";
import { suite } from "../support/suite.ts";
import { callerQuotas } from "./quotas/caller-quotas.ts";
import { handlerQuotas } from "./quotas/handler-quotas.ts";
import { formatOutcome, isForMode, type Mode, modes } from "./quotas/quota.ts";

const timeLimitMs = 600_000;
const test = suite("quotas", timeLimitMs + 30_000);

/** These rows count what the engine or a server holds, whoever runs the handlers, so they're tested beside that code. */
const testedElsewhere: Readonly<Record<string, string>> = {
  "Results that `keepStepResults` keeps": "handler/steps/record",
  "Older rounds in `jobs.steps`": "handler/steps/rounds",
  "Manual retries in `jobs.steps`": "handler/steps/record",
  "Unfinished jobs": "capacity/small-heap.integration",
  "A tenant's pairs of task and queue": "engine/commands/task-quota",
  "Changes waiting for an answer": "app/host-process.integration",
  "Open health issues": "engine/commands/task-quota",
  "Timers in config files": "config/sync",
  "Calls waiting for one timer's jobs": "api/jobs/timer-jobs",
  "Events buffered for remote subscribers": "api/telemetry/event-ring",
  "Progress and log events for them": "api/telemetry/event-ring",
  "Access tokens": "core/apply/apply-tokens",
  "A server's connections": "server/http/connection-limits",
  "A server's workers": "core/state/worker-table",
  "A server's open dashboards": "api/dashboard/queries",
};

test("every row of the table is tested", () => {
  const page = readFileSync(repositoryPath("docs/limits.md"), "utf8");
  const table = page.slice(page.indexOf("## Quotas")).split("\n## ")[0] as string;
  const [, , ...rows] = Array.from(table.matchAll(/^\| (.+?) +\|/gm), ([, row = ""]) =>
    row.replace(/\[(.+)\]\(.+\)/, "$1"),
  );

  const tested = new Set([
    ...[...handlerQuotas, ...callerQuotas].map(({ row }) => row),
    ...Object.keys(testedElsewhere),
  ]);
  deepEqual(rows.sort(), [...tested].sort());
  for (const file of Object.values(testedElsewhere)) ok(existsSync(repositoryPath(`test/${file}.test.ts`)), file);
});

for (const mode of modes) {
  if (mode === "PostgreSQL") test.skipRest(postgresMissing);

  test(`a 256 MB heap survives every limit: ${mode}`, async () => {
    const server = mode === "PostgreSQL" ? await PostgresServer.start("fsync=off") : undefined;
    await using _ = { [Symbol.asyncDispose]: async () => server?.remove() };

    const app = repositoryPath("dist/test/capacity/quotas/quota-app.js");
    const args = ["--max-old-space-size=256", app, mode, server?.url ?? freshDirectory()];
    const { stdout, failure } = await promisify(execFile)(process.execPath, args, { timeout: timeLimitMs }).then(
      ({ stdout }) => ({ stdout, failure: undefined }),
      ({ stdout, stderr, signal }) => ({ stdout: String(stdout), failure: `${signal}: ${stderr}` }),
    );

    ok(failure === undefined, `The app stopped after:\n${stdout.slice(-300)}${failure}`);
    deepEqual(stdout.trim().split("\n").sort(), expectedLines(mode).sort());
  });
}

function expectedLines(mode: Mode): string[] {
  const quotas = [...handlerQuotas, ...(mode === "module" ? [] : callerQuotas)];
  return quotas
    .filter((quota) => isForMode(quota, mode))
    .flatMap((quota) => quota.sizes.map((size, at) => formatOutcome(quota, size, at === 0 ? "ok" : quota.refusal)));
}

test.run();
