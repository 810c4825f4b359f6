/** `kron job watch`: prints a line whenever a job changes, until it finishes, even across runtime restarts. */

import { isGone } from "../../../src/admin/storage.ts";
import type { JobView } from "../../../src/contract/results/job-views.ts";
import { describeWaitUntil } from "../../../src/contract/text/step-text.ts";
import { describeDelays } from "../../../src/core/views/delay-text.ts";
import { isFinishedState } from "../../../src/core/views/item-status.ts";
import type { FinishedOptions } from "../../../src/handles/finished.ts";
import { watchJob } from "../../../src/handles/watch-job.ts";
import { callOperation } from "../../../src/ipc/call-operation.ts";
import { systemClock } from "../../../src/system/system.ts";
import { sleep } from "../../../src/system/waiting.ts";
import { toneOf } from "../../../src/text/palette.ts";
import { query, waitForRuntime, warnIfNotRunning } from "../../connect/connect.ts";
import { type CommandContext, jsonVersion, type Options } from "../../context.ts";
import { CommandError, ExitCode, type ExitCodeValue } from "../../exit-codes.ts";
import { idOf } from "../../flags/tenant-flag.ts";
import { formatJson } from "../../format/output.ts";
import { printable } from "../../format/printable.ts";
import { errorSummary, payloadPreview } from "../../format/timer-text.ts";
import { displayZone, formatLocalTime } from "../../format/times.ts";
import { jobNotFoundError } from "./jobs.ts";

const reconnectDelayMs = 200;

/** Exits with `FAILURE` unless the job completes. Rejects with `KRON_JOB_NOT_FOUND`. */
export async function jobWatch(
  context: CommandContext,
  name: string,
  { tenant }: Options<"tenant">,
): Promise<ExitCodeValue> {
  if (context.isOffline)
    throw new CommandError(ExitCode.USAGE, "Watching needs Kron to be running, so it can't be combined with --offline");

  const id = idOf(name, tenant);
  const { provenance, job } = await query(context, async (client) => ({ job: await client.call("job.get", { id }) }));
  if (job === null) throw jobNotFoundError(name);
  printJob(context, job);

  let last = job;
  if (!isFinishedState(job.state)) {
    warnIfNotRunning(context, provenance, "waiting for it to start");
    for await (const next of follow(context, id)) {
      // Each connection starts with the job as it is.
      if (formatJson(next) !== formatJson(last)) printJob(context, next);
      last = next;
    }
  }
  return last.state === "completed" ? ExitCode.OK : ExitCode.FAILURE;
}

async function* follow(context: CommandContext, id: string): AsyncGenerator<JobView, void> {
  for (;;) {
    const { client } = await waitForRuntime(context, {});
    const calls = {
      get: async () => (await callOperation(client, "job.get", { id })) ?? undefined,
      finished: (_: string, { signal }: FinishedOptions) =>
        callOperation(client, "job.wait", { id }, { deadlineMs: 0, ...(signal && { signal }) }),
    };

    try {
      return yield* watchJob(calls, id, {});
    } catch (error) {
      if (!isGone(error)) throw error;
    } finally {
      await client.close();
    }
    await sleep(systemClock(), reconnectDelayMs);
  }
}

function printJob(context: CommandContext, job: JobView): void {
  const { output } = context;
  if (output.options.isJson) output.jsonLine({ version: jsonVersion, ...job });
  else output.line(formatJob(context, job));
  output.flush();
}

function formatJob(context: CommandContext, job: JobView): string {
  const { state, waitingFor, dueAtMs = 0, steps, progress, error, result } = job;
  const time = (atMs: number): string => formatLocalTime(atMs, displayZone(context));
  const notes = [
    waitingFor && describeWaitUntil(waitingFor, dueAtMs, time),
    !waitingFor && (state === "scheduled" || state === "retrying") && `due ${time(dueAtMs)}`,
    describeDelays(job, time),
    state === "running" && `attempt ${job.attempts}${steps ? "" : ` of ${job.maxAttempts}`}`,
    state === "running" && progress && `progress: ${payloadPreview(progress)}`,
    steps && `last step: ${steps.at(-1)}`,
    (state === "retrying" || state === "dead") && error && errorSummary(error),
    payloadPreview(result),
  ];
  const text = printable(notes.filter(Boolean).join("; "));
  return `${time(context.nowMs())}  ${context.output.colored(toneOf(state), state.padEnd(9))}  ${text}`.trimEnd();
}
