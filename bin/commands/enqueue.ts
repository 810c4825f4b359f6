/** `kron enqueue <task>`: executes a task once. */

import type { RuntimeClient } from "../../src/api/operations.ts";
import { readJob } from "../../src/core/options/job-options.ts";
import { readJobTimer } from "../../src/engine/jobs.ts";
import { systemClock, systemRandom } from "../../src/system/system.ts";
import { answer } from "../answer.ts";
import type { CommandContext, Options } from "../context.ts";
import type { ExitCodeValue } from "../exit-codes.ts";
import { readPayloadOption } from "../payload-json.ts";
import { printable } from "../text/printable.ts";
import { endText, exitCodeOfEnd, readWaitMs, type WaitOptions, waitForEnd } from "./changes.ts";
import { change, type Live, sayNoRuntime, withLive } from "./live.ts";
import { makeRecurrences } from "./recurrences.ts";
import { findDelay } from "./task-list.ts";

/** Makes a job, and with `--wait` waits for its end. Rejects with errors in its options. */
export async function enqueue(
  context: CommandContext,
  task: string,
  text: string | undefined,
  { id, tag: tags, ...wait }: WaitOptions & Options<"id"> & { readonly tag?: readonly string[] },
): Promise<ExitCodeValue> {
  const timeoutMs = readWaitMs(wait);
  const payload = readPayloadOption(text, "the payload");
  // Checked here first, so that errors are the same with and without a runtime.
  const job = readJob(task, payload, { id, tags }, systemRandom());
  const recurrences = makeRecurrences();
  const { id: timerId } = readJobTimer(job.id, job.options, recurrences, systemClock().nowMs());
  const make = async (client: Pick<RuntimeClient, "call">) => {
    const [made] = await client.call("job.enqueue", { jobs: [{ task, payload, id: timerId, ...(tags && { tags }) }] });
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
