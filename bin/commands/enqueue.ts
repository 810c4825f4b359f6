/** `kron enqueue <task>`: executes a task once. */

import type { RuntimeClient } from "../../src/api/operations.ts";
import { readJob } from "../../src/core/options/job-options.ts";
import { parseScheduleOptions } from "../../src/core/options/options.ts";
import { systemRandom } from "../../src/system/system.ts";
import { answer } from "../answer.ts";
import type { CommandContext, Options } from "../context.ts";
import type { ExitCodeValue } from "../exit-codes.ts";
import { type FlagValues, flagOf, optionsFromFlags } from "../option-flags.ts";
import { readPayloadOption } from "../payload-json.ts";
import { printable } from "../text/printable.ts";
import { endText, exitCodeOfEnd, readWaitMs, type WaitOptions, waitForEnd } from "./changes.ts";
import { change, type Live, sayNoRuntime, withLive } from "./live.ts";
import { findDelay } from "./task-list.ts";

/** Makes a job, and with `--wait` waits for its end. Rejects with errors in its options. */
export async function enqueue(
  context: CommandContext,
  task: string,
  text: string | undefined,
  flags: FlagValues & WaitOptions & Options<"id">,
): Promise<ExitCodeValue> {
  const timeoutMs = readWaitMs(flags);
  const payload = readPayloadOption(text, "the payload");
  const options = optionsFromFlags(flags);
  // Checked here first, so that errors are the same with and without a runtime.
  const job = readJob(task, payload, { ...options, id: flags.id }, systemRandom());
  const named = (option: string): string => (option === "payload" ? option : flagOf(option));
  const { id: timerId } = parseScheduleOptions(job.id, { ...job.options, after: 0 }, () => undefined, named);
  const make = async (client: Pick<RuntimeClient, "call">) => {
    const [made] = await client.call("job.enqueue", { jobs: [{ ...options, task, payload, id: timerId }] });
    return { action: made?.action };
  };
  const makeLive = async (live: Live) => {
    const made = await make(live.client);
    // The job exists, also if the runtime has stopped since.
    const delayedBy = await findDelay(context, live, timerId).catch(() => undefined);
    const end = timeoutMs === undefined ? undefined : await waitForEnd(context, live, { timerId }, timeoutMs);
    return { ...made, delayedBy, end };
  };
  const makeInFiles = async (asked: Pick<RuntimeClient, "call">) => {
    return { ...(await make(asked)), delayedBy: undefined, end: undefined };
  };
  const { action, via, delayedBy, end } =
    timeoutMs === undefined
      ? await change(context, makeLive, makeInFiles)
      : { ...(await withLive(context, makeLive)), via: "socket" };
  const { output } = context;
  answer(context, { timerId, action, via, delayedBy, end }, () => {
    output.line(`${printable(timerId)}: ${end === undefined ? action : endText(end)}`);
    if (via === "files") sayNoRuntime(context, "the job begins when one starts");
  });
  return exitCodeOfEnd(end);
}
