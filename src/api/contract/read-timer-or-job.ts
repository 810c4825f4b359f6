import type { TimerRow } from "../../core/views/views.ts";
import { isKronError } from "../../primitives/errors.ts";
import type { InputOf } from "./operations.ts";

type GetTimer = (input: InputOf<"timer.get">) => Promise<TimerRow | null>;

/** Calls `timer.get` so that it also finds an enqueued job, as that's stored. */
export async function readTimerOrJob(get: GetTimer, input: InputOf<"timer.get">): Promise<TimerRow | null> {
  try {
    return await get({ ...input, includeJobs: true });
  } catch (error) {
    // An rc.1 leader always includes jobs, and doesn't know the parameter.
    if (isKronError(error, "KRON_OPTION_INVALID")) return get(input);
    throw error;
  }
}
