import type { InputOf } from "../../src/contract/operations.ts";
import { describePause } from "../../src/contract/text/job-text.ts";
import { sentence, sentences } from "../../src/text/prose.ts";
import { callApi } from "../connection.ts";
import type { TimeFormatter } from "../text.ts";

/** Pauses a queue, a group, or a task. A pause is never shortened, so this rejects if that leaves nothing to change. */
export async function pauseQueue(input: InputOf<"queue.pause">, times: TimeFormatter): Promise<void> {
  const { changed, groupPause, taskPause, queue } = await callApi("queue.pause", input);
  const pause = groupPause ?? taskPause ?? queue.pause;
  if (changed || pause === undefined) return;

  throw new Error(
    sentences(
      "Nothing changed, because it's already paused for at least that long.",
      sentence(describePause(pause, times)),
      "To shorten a pause, resume it first.",
    ),
  );
}
