import { type DerivedOption, type KnownTask, optionsDerivedBy } from "../core/options/derived-options.ts";
import type { Logger } from "../ports.ts";
import { CallbackContext } from "./callback-context.ts";
import type { Callback } from "./run-context.ts";

/**
 * Warns once each about a job that lacks the `group` or `cost` that its task derives. The engine refuses a new one, so
 * this was stored before the task had that function, or comes from `onDead` or `notify`.
 */
export function withMissingOptionWarnings(
  task: Pick<KnownTask, DerivedOption> | undefined,
  getLogger: () => Logger,
  callback: Callback,
): Callback {
  const watched = new Set(optionsDerivedBy(task));
  if (watched.size === 0) return callback;

  return (context) => {
    for (const option of watched) {
      const value = option === "group" ? context.group : CallbackContext.costOf(context);
      if (value !== undefined) continue;

      watched.delete(option);
      const message = `A job has no ${option}, because it was created before its task derived one, or by Kron itself`;
      getLogger().warn({ task: context.task, jobId: context.jobId }, message);
    }
    return callback(context);
  };
}
