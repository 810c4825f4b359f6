/** The part of `kron job show` that draws what a job did. */

import type { JobSteps } from "../../../src/contract/results/job-steps.ts";
import type { JobView } from "../../../src/contract/results/job-views.ts";
import { notableCallOf, onlyChildOf } from "../../../src/contract/text/children-text.ts";
import { stepLines } from "../../../src/contract/text/step-lines.ts";
import { inStartOrder, summarizeSteps } from "../../../src/contract/text/step-record.ts";
import { shellQuote } from "../../../src/text/shell.ts";
import type { CommandContext } from "../../context.ts";
import { printable } from "../../format/printable.ts";
import { displayZone, formatLocalTime } from "../../format/times.ts";

const barWidth = 20;
const maxNameWidth = 32;

export function printSteps(context: CommandContext, job: JobView, record: JobSteps): void {
  const { output } = context;
  if (record.steps.length === 0) return;

  output.line(`steps:       ${printable(summarizeSteps(record))}`.trimEnd());
  const lines = stepLines(inStartOrder(record.steps), context.nowMs(), barWidth);
  const nameWidth = Math.min(
    maxNameWidth,
    lines.reduce((widest, { name }) => Math.max(widest, printable(name).length), 0),
  );
  for (const { heading, atMs, name, bar, duration, text, tone, notes } of lines) {
    if (heading !== undefined) output.line(`  ${heading}`);

    const start = `${formatLocalTime(atMs, displayZone(context))}  ${printable(name).padEnd(nameWidth)}`;
    output.line(
      `  ${start}  ${output.colored(tone, bar)}${duration.padStart(11)}  ${output.colored(tone, printable(text))}`,
    );
    for (const note of notes) output.line(`      ${output.colored("dim", printable(note))}`);
  }

  const command = childrenCommand(job);
  if (command !== undefined) output.line(`children:    ${printable(command.map(shellQuote).join(" "))}`);
}

/** Returns the command that shows a call's children, or only those that failed. */
function childrenCommand({ timeline, tenant }: JobView): string[] | undefined {
  const call = notableCallOf(timeline);
  if (call === undefined) return undefined;

  const id = onlyChildOf(call);
  const failed = call.failedCount > 0 ? ["--state", "dead,dismissed,missed,cancelled"] : [];
  const args = id === undefined ? ["list", "--prefix", call.prefix, ...failed] : ["show", id];
  return ["kron", "job", ...args, ...(tenant === null ? [] : ["--tenant", tenant])];
}
