import { type DerivedOption, derivedOptions, type KnownTask } from "../core/options/derived-options.ts";
import type { Logger } from "../ports.ts";
import { type Callback, CallbackContext } from "./callback-context.ts";

/**
 * Warns once each about a job that lacks the `group` or `cost` that its task derives. A caller that only knows the
 * task's name can't derive them, so its jobs escape those limits.
 */
export function withMissingOptionWarnings(
  task: Pick<KnownTask, DerivedOption> | undefined,
  getLogger: () => Logger,
  callback: Callback,
): Callback {
  const watched = new Set(derivedOptions.filter((option) => task?.[option] !== undefined));
  if (watched.size === 0) return callback;

  return (context) => {
    for (const option of watched) {
      const value = option === "group" ? context.group : CallbackContext.costOf(context);
      if (value !== undefined) continue;

      watched.delete(option);
      const message = `A job has no ${option}, although its task does. Enqueue it with the task's definition, or pass ${option}`;
      getLogger().warn({ task: context.task, jobId: context.jobId }, message);
    }
    return callback(context);
  };
}
