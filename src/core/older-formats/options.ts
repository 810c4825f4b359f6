/** Options that formats 3 and 4 accepted, and that may still be in a definition, an export, or an outbox row. */

import { isPlainObject, type RawOptions } from "../../primitives/guards.ts";
import { minHistoryAgeMs } from "../model/items/definition.ts";
import { formatDuration, parseDuration } from "../time/duration.ts";

/** What `isolate: "thread-per-run"` means. */
export const threadPerRunOptions = { isolate: "thread", maxRunsPerThread: 1 } as const;

/** Replaces `"thread-per-run"`, and rounds up a short `history.age`. Throws `KRON_OPTION_INVALID` for an invalid age. */
export function withCurrentOptions(options: RawOptions): RawOptions {
  const current = options.isolate === "thread-per-run" ? { ...options, ...threadPerRunOptions } : options;
  const { history } = options;
  if (!isPlainObject(history) || history.age === undefined) return current;

  const isShort = parseDuration(history.age, "history.age", { allowsTimestamp: true }) < minHistoryAgeMs;
  return isShort ? { ...current, history: { ...history, age: formatDuration(minHistoryAgeMs) } } : current;
}
