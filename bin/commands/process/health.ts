/** `kron health`: prints the open issues and the checks. Works whether or not a runtime is running. */

import { describeCheck, describeHealth, describeIssue, describeResolved } from "../../../src/core/health/describe.ts";
import type { Health, HealthIssue } from "../../../src/core/health/health.ts";
import type { Caller } from "../../../src/ipc/caller.ts";
import { systemClock } from "../../../src/system/system.ts";
import { sleep } from "../../../src/system/waiting.ts";
import { formatCount } from "../../../src/text/format.ts";
import { sentences } from "../../../src/text/prose.ts";
import { query } from "../../connect/connect.ts";
import type { CommandContext, Options } from "../../context.ts";
import { ExitCode, type ExitCodeValue } from "../../exit-codes.ts";
import type { Output } from "../../format/output.ts";
import { printResult } from "../../format/print-result.ts";
import { printable } from "../../format/printable.ts";
import { printHanging, printTable } from "../../format/table.ts";
import { displayZone, formatTimeInline } from "../../format/times.ts";

/** How long to poll for pending checks. They stay pending while Kron reads a large history. */
const pendingTimeoutMs = 20_000;
const pollMs = 250;
const maxResolvedLines = 10;

/** Prints the health report. Exits with 8 if an issue is critical, or if some checks couldn't be measured. */
export async function health(context: CommandContext, { tenant }: Options<"tenant">): Promise<ExitCodeValue> {
  const { provenance, result } = await query(context, async (client) => ({
    result: await measureHealth(client, tenant, !context.isOffline),
  }));
  printResult(context, { runtime: provenance.runtime, ...result }, () => printHealth(context, result));
  const isMeasured = result.checks.every(({ status }) => status !== "pending");
  return provenance.report() || (result.status === "critical" || !isMeasured ? ExitCode.UNHEALTHY : ExitCode.OK);
}

/** Runs the health checks. With `canWait`, polls until none are pending, unless Kron is down or the timeout passes. */
export async function measureHealth(client: Caller, tenant: string | undefined, canWait: boolean): Promise<Health> {
  const clock = systemClock();
  const untilMs = clock.monotonicMs() + pendingTimeoutMs;

  for (;;) {
    const result = await client.call("health", { tenant });
    const isDown = result.issues.some(({ kind }) => kind === "stopped" || kind === "no-leader");
    const isPending = result.checks.some(({ status }) => status === "pending");
    if (!canWait || isDown || !isPending || clock.monotonicMs() >= untilMs) return result;
    await sleep(clock, pollMs);
  }
}

/** Prints the verdict, then each open issue with its cause and next step. */
export function printIssues(context: CommandContext, result: Health): void {
  const { output } = context;
  const { asOfMs, issues, issueCount } = result;
  const time = (ms: number): string => formatTimeInline(ms, displayZone(context), asOfMs);

  const { verdict, detail, tone } = describeHealth(result);
  output.line(sentences(output.colored(tone === "good" ? tone : "strong", verdict), detail));
  for (const issue of issues) {
    const { cause, error, nextStep } = describeIssue(issue, asOfMs);
    output.line();
    output.line(`${formatHeadline(output, issue, asOfMs)} ${output.colored("dim", `(since ${time(issue.sinceMs)})`)}`);
    for (const text of [sentences(cause, error), nextStep]) printHanging(output, " ".repeat(10), printable(text));
  }
  if (issueCount > issues.length) output.line(`… and ${formatCount(issueCount - issues.length)} more`);
}

function printHealth(context: CommandContext, result: Health): void {
  const { output } = context;
  const { asOfMs, checks, resolved } = result;
  const time = (ms: number): string => formatTimeInline(ms, displayZone(context), asOfMs);

  printIssues(context, result);
  output.line();
  printTable(output, {
    columns: [{ heading: "CHECK" }, { heading: "STATUS" }, { heading: "VALUE" }, { heading: "RULE", priority: 1 }],
    rows: checks.map((check) => {
      const { title, value, rule } = describeCheck(check);
      return [title, check.status, value, rule];
    }),
  });
  if (resolved.length > 0) output.line(`\n${output.colored("strong", "Resolved in the last 24 hours")}`);
  for (const issue of resolved.slice(0, maxResolvedLines))
    printHanging(output, `  ${time(issue.resolvedAtMs)}  `, printable(describeResolved(issue)));
}

/** Formats an issue's severity and title. */
export function formatHeadline(output: Output, issue: HealthIssue, nowMs: number): string {
  const { severity, tenant } = issue;
  const title = `${describeIssue(issue, nowMs).title}${tenant === null ? "" : ` [tenant ${tenant}]`}`;
  return `${output.colored(severity === "critical" ? "bad" : "warn", severity.padEnd(8))}  ${printable(title)}`;
}
