/** `kron enqueue <task>`: enqueues a job. */

import { readJob } from "../../../src/core/options/job-options.ts";
import { parseScheduleOptions } from "../../../src/core/options/options.ts";
import { systemRandom } from "../../../src/system/system.ts";
import { withConnection } from "../../connect/connect.ts";
import { sayNoRuntime } from "../../connect/notes.ts";
import type { CommandContext, Options } from "../../context.ts";
import type { ExitCodeValue } from "../../exit-codes.ts";
import { answer } from "../../format/print-result.ts";
import { printable } from "../../format/printable.ts";
import { endText, exitCodeOfEnd, readWaitMs, type WaitOptions, waitForEnd } from "./changes.ts";
import { type FlagValues, flagOf, optionsFromFlags } from "./option-flags.ts";
import { readPayloadOption } from "./payload-json.ts";
import { findDelay } from "./task-list.ts";

/** Enqueues a job, and waits for its result with `--wait`. Rejects if its options are invalid. */
export async function enqueue(
  context: CommandContext,
  task: string,
  text: string | undefined,
  flags: FlagValues & WaitOptions & Options<"id">,
): Promise<ExitCodeValue> {
  const timeoutMs = readWaitMs(flags);
  const payload = readPayloadOption(text, "the payload");
  const options = optionsFromFlags(flags);
  // Validate locally first, so that errors are the same whether or not a runtime is running.
  const job = readJob(task, payload, { ...options, id: flags.id }, systemRandom());
  const named = (option: string): string => (option === "payload" ? option : flagOf(option));
  const { id: timerId } = parseScheduleOptions(job.id, { ...job.options, after: 0 }, () => undefined, named);
  const access = timeoutMs === undefined ? "write" : "runtime";
  const { action, via, delayedBy, end } = await withConnection(context, access, async (connection) => {
    const jobs = [{ ...options, task, payload, id: timerId }];
    const [made] = await connection.client.call("job.enqueue", { jobs });
    const result = { action: made?.action, via: connection.via, delayedBy: undefined, end: undefined };
    if (connection.via === "files") return result;
    // The job was created even if the runtime has stopped since, so ignore errors here.
    const delayedBy = await findDelay(context, connection, timerId).catch(() => undefined);
    const end = timeoutMs === undefined ? undefined : await waitForEnd(context, connection, { timerId }, timeoutMs);
    return { ...result, delayedBy, end };
  });
  const { output } = context;
  answer(context, { timerId, action, via, delayedBy, end }, () => {
    output.line(`${printable(timerId)}: ${end === undefined ? action : endText(end)}`);
    if (via === "files") sayNoRuntime(context, "the job will run once it starts");
  });
  return exitCodeOfEnd(end);
}
