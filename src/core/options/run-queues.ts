/** The `runQueues` option, which chooses the queues whose jobs a process runs. */

import { describe, quote } from "../../primitives/describe.ts";
import { didYouMean } from "../../primitives/suggest.ts";
import { optionError } from "./option-parser.ts";
import { parseQueueName } from "./queue-options.ts";

/** A process runs the named queues or, if `isExcept`, all of the others. */
export interface QueueSelection {
  readonly names: readonly string[];
  readonly isExcept: boolean;
}

const allQueues: QueueSelection = { names: [], isExcept: true };

/** Parses the option or, without it, the comma-separated `KRON_QUEUES`. Throws `KRON_OPTION_INVALID`. */
export function parseRunQueues(option: unknown, variable: string | undefined): QueueSelection {
  if (option !== undefined) return parseList(option, "runQueues");
  if (!variable) return allQueues;

  const entries = variable.split(",").flatMap((entry) => entry.trim() || []);
  return entries.length === 0 ? allQueues : parseList(entries, "KRON_QUEUES");
}

function parseList(list: unknown, label: string): QueueSelection {
  if (!Array.isArray(list)) throw optionError(label, `Expected ${label} to be an array, got ${describe(list)}`);

  const entries = list.filter((entry) => entry !== "*").map((entry) => parseQueueName(entry, label));
  const excluded = entries.filter((entry) => entry.startsWith("-"));
  const hasAll = list.includes("*");
  if (excluded.length === 0 && !hasAll) return { names: entries, isExcept: false };
  if (excluded.length === entries.length || hasAll)
    return { names: excluded.map((entry) => parseQueueName(entry.slice(1), label)), isExcept: true };

  const hint = 'List either the queues to run, or those to leave out, each with a "-"';
  throw optionError(label, `${label} can't both include and exclude queues`, hint);
}

export function isSelected({ names, isExcept }: QueueSelection, queue: string): boolean {
  return names.includes(queue) !== isExcept;
}

/** Returns a warning for each selected name that isn't one of the process's `queues`, since it's probably a typo. */
export function describeUnknownQueues({ names }: QueueSelection, queues: ReadonlySet<string>): string[] {
  return names
    .filter((name) => !queues.has(name))
    .map((name) => {
      const problem = `runQueues or KRON_QUEUES names ${quote(name)}, but this process has no task in that queue.`;
      return `${problem} ${didYouMean(name, queues, quote) ?? ""}`.trim();
    });
}
