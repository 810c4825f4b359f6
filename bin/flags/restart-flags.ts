/** `--from`, `--start-over`, and `--keep-progress`, which say what a retry or an edit does with a job's progress. */

import type { JobDetails } from "../../src/contract/results/job-views.ts";
import { warnOfFailedChildren } from "../../src/contract/text/children-text.ts";
import { describeRestart, progressOf } from "../../src/contract/text/step-text.ts";
import type { RestartOptions } from "../../src/core/model/runs/restart.ts";
import { omitUndefined } from "../../src/primitives/omit-undefined.ts";
import { shellQuote } from "../../src/text/shell.ts";
import type { CommandContext, Options } from "../context.ts";
import { CommandError, ExitCode } from "../exit-codes.ts";
import { printable } from "../format/printable.ts";

export type RestartFlags = Options<"from", "startOver" | "keepProgress">;

/** Throws a `CommandError` if there's more than one. */
export function parseRestartFlags({ from, startOver, keepProgress }: RestartFlags): RestartOptions {
  const restart = omitUndefined({ from, startOver, keepProgress });
  const given = Object.entries(restart).map(([name, value]) => toRestartFlag({ [name]: value }));
  if (given.length > 1) throw new CommandError(ExitCode.USAGE, `Pass only one of ${given.join(" and ")}`);
  return restart;
}

export function toRestartFlag({ from, startOver }: RestartOptions): string {
  if (from !== undefined) return `--from ${from === "<step>" ? from : shellQuote(from)}`;
  return startOver ? "--start-over" : "--keep-progress";
}

/** Says what a retry skips and repeats. `job` is from before the retry. */
export function printRetryPlan({ output }: CommandContext, job: JobDetails, restart: RestartOptions): void {
  const progress = progressOf(job);
  if (progress === undefined) return;

  output.line(printable(`  ${describeRestart(progress, restart)}`));
  const warning = restart.from === undefined && !restart.startOver && warnOfFailedChildren(progress.failedCalls);
  if (warning) output.message(`warning: ${printable(warning)}`);
  if (Object.keys(restart).length === 0 && progress.steps !== undefined)
    output.message("note: to run finished steps again, retry with --from <step> or --start-over");
}
