/** Extra setup that a page's samples need in order to run. */

import type { Scratch } from "./scratch.ts";

/**
 * A page's test configuration, exported as `setup` from `test/docs/pages/<name>.ts`. The page's samples can use that
 * file's other exports by name. Keys in `before`, `longRunning`, and `exitCodes` must be a prefix of a command, or of a
 * code block's first line.
 */
export interface PageSetup {
  /** Runs before the first block. */
  readonly setUp?: (scratch: Scratch) => void | Promise<void>;
  /** Runs before the matching command. */
  readonly before?: Readonly<Record<string, (scratch: Scratch) => void | Promise<void>>>;
  /** Commands that keep running until the end of the page, and the output that signals they're ready. */
  readonly longRunning?: Readonly<Record<string, RegExp>>;
  /** Expected nonzero exit codes. */
  readonly exitCodes?: Readonly<Record<string, number>>;
  /** Timers that shouldn't be triggered after their sample runs, with the reason. */
  readonly untriggered?: Readonly<Record<string, string>>;
}

/** Returns the entry in `table` whose key is a prefix of `command`. */
export function entryFor<Value>(
  table: Readonly<Record<string, Value>> | undefined,
  command: string,
): Value | undefined {
  const key = Object.keys(table ?? {}).find((prefix) => command.startsWith(prefix));
  return key === undefined ? undefined : table?.[key];
}
