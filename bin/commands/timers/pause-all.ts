/**
 * `kron pause --all` and `kron resume --all`. Both report what happens to the occurrences that come due during the
 * pause.
 */

import type { InputOf } from "../../../src/contract/operations.ts";
import type { PauseResult } from "../../../src/contract/results/results.ts";
import { lookupId } from "../../../src/core/model/ids.ts";
import { formatPause } from "../../../src/core/state/queues/pauses.ts";
import { parseDuration } from "../../../src/core/time/duration.ts";
import { parseInstant } from "../../../src/core/time/instant.ts";
import { formatWorkCount, pluralize } from "../../../src/text/format.ts";
import { type QueryResult, withProvenance } from "../../connect/connect.ts";
import type { CommandContext, Options } from "../../context.ts";
import { CommandError, ExitCode, type ExitCodeValue } from "../../exit-codes.ts";
import { printResult } from "../../format/print-result.ts";
import { printable } from "../../format/printable.ts";
import { type Column, type LabeledValue, printLabeled, printTable } from "../../format/table.ts";
import { timeFormatter } from "../../format/times.ts";

type ResumeOptions = Options<"tenant", "all" | "dryRun">;

/** Pauses all timers and jobs. Works whether or not a runtime is running. */
export async function pauseAll(
  context: CommandContext,
  timers: readonly string[],
  options: ResumeOptions & Options<"for" | "until" | "reason">,
): Promise<ExitCodeValue> {
  requireAll("pause", timers, options);
  const { tenant, reason, dryRun = false } = options;
  if (options.for !== undefined) parseDuration(options.for, "--for", { minMs: 1, timeOption: "--until" });
  const until = options.until === undefined ? undefined : parseInstant(options.until, "--until");

  const { provenance, ...result } = await changePause(context, "all.pause", {
    tenant,
    reason,
    dryRun,
    for: options.for,
    until,
  });

  printResult(context, { isDryRun: dryRun, ...result }, () => {
    const { pause, timerCount, runningCount } = result;
    const text =
      pause === undefined ? "" : printable(formatPause(pause, timeFormatter(context), dryRun ? "would be" : "is"));
    context.output.line(dryRun ? `${text} (dry run)` : text);
    printEffect(context, result, [
      ["paused:", `${formatWorkCount(timerCount)}, plus any new ones`],
      ["running:", `${pluralize(runningCount, "run")} will continue`],
      ["coming due:", formatDueCounts(result, pause?.untilMs === undefined ? "in the next hour" : "during the pause")],
    ]);
  });
  return provenance.report();
}

/** Lifts the pause. Works whether or not a runtime is running. */
export async function resumeAll(
  context: CommandContext,
  timers: readonly string[],
  options: ResumeOptions,
): Promise<ExitCodeValue> {
  requireAll("resume", timers, options);
  const { tenant, dryRun = false } = options;
  const { provenance, ...result } = await changePause(context, "all.resume", { tenant, dryRun });

  printResult(context, { isDryRun: dryRun, ...result }, () => {
    const { output } = context;
    const { changed, pause, waitingCount, pausedCount } = result;
    const scope =
      tenant === undefined ? "all timers and jobs" : `all timers and jobs for tenant "${printable(tenant)}"`;
    const noPause =
      tenant === undefined ? "there's no global pause" : `tenant "${printable(tenant)}" has no pause of its own`;

    if (!changed) output.line(`nothing to resume: ${noPause}`);
    else output.line(dryRun ? `would resume ${scope} (dry run)` : `resumed ${scope}`);
    if (pause !== undefined) output.message(`note: ${printable(formatPause(pause, timeFormatter(context)))}`);
    if (!changed || pause !== undefined) return;
    printEffect(context, result, [
      ["came due:", formatDueCounts(result, "during the pause")],
      ["waiting:", pluralize(waitingCount, "run")],
      ["paused:", `${formatWorkCount(pausedCount)} still paused individually`],
    ]);
  });
  return provenance.report();
}

function requireAll(verb: string, timers: readonly string[], { all }: ResumeOptions): void {
  if (all === true && timers.length === 0) return;
  const ids = printable(timers.join(" ")) || "<name>";
  const hint = `Use \`kron queue ${verb} ${ids}\` for a task, \`kron timer ${verb} ${ids}\` for a timer, or \`kron ${verb} --all\``;
  throw new CommandError(
    ExitCode.USAGE,
    `kron ${verb} ${timers.length > 0 ? "doesn't take names" : "requires --all"}`,
    hint,
  );
}

async function changePause(
  context: CommandContext,
  name: "all.pause" | "all.resume",
  input: InputOf<"all.pause">,
): Promise<QueryResult<PauseResult>> {
  return withProvenance(context, input.dryRun === true ? "read" : "write", (client) => client.call(name, input));
}

function formatDueCounts({ dueCount, runCount, missedCount }: PauseResult, period: string): string {
  return `${dueCount} ${period}: ${runCount} kept, ${missedCount} missed`;
}

const columns: readonly Column[] = [
  { heading: "ID", minWidth: 24, isId: true },
  { heading: "KEPT", align: "right" },
  { heading: "MISSED", align: "right" },
];

function printEffect({ output }: CommandContext, result: PauseResult, lines: readonly LabeledValue[]): void {
  printLabeled(output, lines, 13);
  if (result.timers.length === 0) return;

  const rows = result.timers.map(({ tenant, timerId, runCount, missedCount }) => [
    lookupId(tenant, timerId) ?? "",
    String(runCount),
    String(missedCount),
  ]);
  output.line();
  printTable(output, { columns, rows });
  const listedCount = result.timers.reduce((sum, { runCount, missedCount }) => sum + runCount + missedCount, 0);
  if (listedCount < result.dueCount) output.line(`… and ${result.dueCount - listedCount} more from other timers`);
}
