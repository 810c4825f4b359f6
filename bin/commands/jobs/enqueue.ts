/** `kron enqueue <task>`: enqueues a job. */

import { toJobHistoryEntry } from "../../../src/contract/results/job-views.ts";
import type { ZonedSpec } from "../../../src/core/model/items/definition.ts";
import { parseJob, toTimerOptions } from "../../../src/core/options/job-options.ts";
import { parseScheduleOptions } from "../../../src/core/options/options.ts";
import { parsePacing } from "../../../src/core/options/pacing.ts";
import { randomId, systemRandom } from "../../../src/system/system.ts";
import { absenceOf, warnIfOnlySaved, withConnection } from "../../connect/connect.ts";
import { createRecurrences } from "../../connect/recurrences.ts";
import type { CommandContext, Options } from "../../context.ts";
import type { ExitCodeValue } from "../../exit-codes.ts";
import { type FlagValues, flagForOption, optionsFromFlags, withZoneForAt } from "../../flags/option-flags.ts";
import { parsePayloadOption } from "../../flags/payload-json.ts";
import { printResult } from "../../format/print-result.ts";
import { printable } from "../../format/printable.ts";
import { reportDelay } from "../queues/task-list.ts";
import {
  exitCodeForResult,
  formatRunResult,
  parseWaitTimeout,
  type WaitOptions,
  waitForResult,
} from "../timers/changes.ts";

/** Enqueues a job, and waits for its result with `--wait`. Rejects if its options are invalid. */
export async function enqueue(
  context: CommandContext,
  task: string,
  payloadJson: string | undefined,
  flags: FlagValues & WaitOptions & Options<"id">,
): Promise<ExitCodeValue> {
  const timeoutMs = parseWaitTimeout(flags);
  const payload = parsePayloadOption(payloadJson, "the payload");
  const options = withZoneForAt(optionsFromFlags(flags), context.zoneName);
  // Validate locally first, so that errors are the same whether or not a runtime is running.
  const job = parseJob(task, payload, { ...options, id: flags.id }, systemRandom());
  const optionLabel = (option: string): string => (option === "payload" ? option : flagForOption(option));
  parsePacing(job.options, optionLabel);
  const compile = (schedule: ZonedSpec) => createRecurrences().compile("", schedule);
  const { id: timerId } = parseScheduleOptions(job.id, toTimerOptions(job.options), compile, optionLabel);

  const requestId = randomId(systemRandom());
  const access = timeoutMs === undefined ? "write" : "runtime";
  const outcome = await withConnection(context, access, async (connection) => {
    const jobs = [{ ...options, task, payload, id: timerId }];
    const [enqueued] = await connection.client.call("job.enqueue", { jobs, requestId });
    const result = {
      isDuplicate: enqueued?.isDuplicate,
      via: connection.via,
      absence: absenceOf(connection),
      delayedBy: undefined,
      finishedRun: undefined,
    };
    if (connection.via === "files") return result;

    // The job was created even if the runtime has stopped since, so ignore errors here.
    const delayedBy = await reportDelay(context, connection, timerId).catch(() => undefined);
    const finishedRun =
      timeoutMs === undefined ? undefined : await waitForResult(context, connection, timerId, timeoutMs);
    return { ...result, delayedBy, finishedRun };
  });

  const { isDuplicate, via, absence, delayedBy, finishedRun } = outcome;
  const { output } = context;
  const run = finishedRun && toJobHistoryEntry(finishedRun);
  printResult(context, { id: timerId, isDuplicate, via, delayedBy, finishedRun: run }, () => {
    const status = isDuplicate ? "duplicate" : "created";
    output.line(`${printable(timerId)}: ${finishedRun === undefined ? status : formatRunResult(finishedRun)}`);
    warnIfOnlySaved(context, absence, "the job will run once it starts");
  });
  return exitCodeForResult(finishedRun);
}
