/** Runs `kron timer pause` and the other bulk actions, for timers selected by ID or by filter. */

import type { BulkAction, BulkResult } from "../../../src/api/contract/job-handle.ts";
import type { InputOf } from "../../../src/api/contract/operations.ts";
import { formatAction, formatSelectionResult } from "../../../src/api/contract/selection-text.ts";
import type { TimerState } from "../../../src/core/views/views.ts";
import { userName } from "../../../src/system/process/process-name.ts";
import { type QueryResult, withProvenance } from "../../connect/connect.ts";
import type { CommandContext, Options } from "../../context.ts";
import { CommandError, ExitCode, type ExitCodeValue } from "../../exit-codes.ts";
import { printResult } from "../../format/print-result.ts";
import { printable } from "../../format/printable.ts";
import { displayZone } from "../../format/times.ts";
import { timerChange, timerRetry, timerTrigger, type WaitOptions } from "./changes.ts";

type SelectionFlags = Options<
  "prefix" | "task" | "error" | "queue" | "query" | "limit" | "cursor" | "payload",
  "all" | "dryRun" | "abort" | "catchUp"
> &
  WaitOptions & { readonly state?: readonly TimerState[]; readonly tag?: readonly string[] };

/** The actions that are commands. To change a priority, use `kron timer update`. */
export type BulkCommand = Exclude<BulkAction, "prioritize">;

/** A bulk change may have to scan every timer first. */
const deadlineMs = 300_000;

/** Applies the action. Given several IDs, exits with 1 if the change is rejected for any of them. */
export async function changeTimers(
  context: CommandContext,
  action: BulkCommand,
  ids: readonly string[],
  options: SelectionFlags,
): Promise<ExitCodeValue> {
  const { all, prefix, tag, task, state, error, queue, query, cursor, dryRun, abort, catchUp } = options;
  const filter = { all, prefix, tags: tag?.flatMap((list) => list.split(",")), task, state, error, queue, query };
  const hasFilter = Object.values(filter).some((value) => value !== undefined);
  const [id] = ids;
  if (id === undefined && !hasFilter) {
    const hint = `Use kron timer ${action} <id>, or select timers with --all, --prefix, --tag, --task, --queue, --state, or --error`;
    throw new CommandError(ExitCode.USAGE, "No timers selected", hint);
  }
  if (id !== undefined && ids.length === 1 && !hasFilter && dryRun !== true && cursor === undefined)
    return changeSingleTimer(context, action, id, options);
  if ((options.payload ?? options.wait ?? options.waitTimeout) !== undefined) {
    throw new CommandError(ExitCode.USAGE, "--payload and --wait only work with a single timer");
  }
  const input = { action, ids: id === undefined ? undefined : ids, ...filter, dryRun, abort, catchUp };
  const timezone = query === undefined ? undefined : displayZone(context).name;
  const { provenance, ...result } = await changeSelection(context, { ...input, timezone });
  printResult(context, result, () => {
    for (const { id: timerId, changed, runId, reason } of result.items) {
      const outcome = changed ? [formatAction(result), runId ?? []].flat().join(" ") : `not changed. ${reason}`;
      context.output.line(printable(`${timerId}: ${outcome}`));
    }
    context.output.line(formatSelectionResult(result));
  });
  const isRejected = id !== undefined && result.items.some(({ code }) => code !== undefined);
  return provenance.report() || (isRejected ? ExitCode.FAILURE : ExitCode.OK);
}

async function changeSingleTimer(context: CommandContext, action: BulkCommand, id: string, options: SelectionFlags) {
  if (action === "trigger") return timerTrigger(context, id, options);
  await (action === "retry" ? timerRetry(context, id) : timerChange(context, `timer.${action}`, id, options));
  return ExitCode.OK;
}

/** Only starting runs needs a runtime. Dry runs and the other actions also work on the stored data. */
async function changeSelection(
  context: CommandContext,
  input: InputOf<"timer.change">,
): Promise<QueryResult<BulkResult>> {
  const startsRuns = input.action === "trigger" || input.action === "retry";
  const access = input.dryRun === true ? "read" : startsRuns ? "runtime" : "write";
  return withProvenance(
    context,
    access,
    (client) => client.call("timer.change", { ...input, by: userName() }, { deadlineMs }),
    { isIdempotent: true },
  );
}
