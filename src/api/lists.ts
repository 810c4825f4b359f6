/**
 * Reads the operations that return a list. A list is a generator of small chunks. `paginate` consumes it in time slices,
 * so that no list delays a run. The state can change between slices.
 */

import type { InputOf, ListName, OutputOf } from "../contract/operations.ts";
import type { Page } from "../contract/results/results.ts";
import { roughBytes } from "../contract/rough-bytes.ts";
import type { HistoryGaps } from "../core/model/runs/history.ts";
import { systemClock } from "../system/system.ts";
import { TimeSlice } from "../system/time-slice.ts";
import { jobLists } from "./jobs/job-handlers.ts";
import type { Chunks, Lists, OnGaps } from "./shared/handler-table.ts";
import type { QueryContext } from "./shared/query-context.ts";
import { timerLists } from "./timers/timer-handlers.ts";

const lists: Lists<Record<ListName, unknown>> = { ...timerLists, ...jobLists };

export type ListReader<Name extends ListName> = (
  context: QueryContext,
  name: Name,
  input: InputOf<Name>,
  onGaps: OnGaps,
) => Chunks<OutputOf<Name>>;

/** Reads a list from this process's own state. */
export function readList<Name extends ListName>(
  context: QueryContext,
  name: Name,
  input: InputOf<Name>,
  onGaps: OnGaps,
): Chunks<OutputOf<Name>> {
  return lists[name](context, input, onGaps);
}

/** Page size limits. An item larger than a page gets a page to itself. */
export interface PageOptions<Item, Sent> {
  readonly maxItems: number;
  readonly maxBytes: number;
  /** Converts an item to its wire format. */
  readonly serialize: (item: Item) => Sent;
}

/** Yields a list's pages, always at least one. Throws the list's errors, or `signal.reason`. */
export async function* paginate<Name extends ListName, Sent>(
  context: QueryContext,
  name: Name,
  input: InputOf<Name>,
  { maxItems, maxBytes, serialize }: PageOptions<OutputOf<Name>, Sent>,
  signal?: AbortSignal,
  read: ListReader<Name> = readList,
): AsyncGenerator<Page<Sent>, void> {
  const timeSlice = new TimeSlice(systemClock());
  let items: Sent[] = [];
  let bytes = 0;
  let last: string | number = "";
  let count = 0;
  const gaps: HistoryGaps = {};

  for await (const chunk of read(context, name, input, (newGaps) => Object.assign(gaps, newGaps))) {
    for (const [item, cursor] of chunk) {
      const sent = serialize(item);
      const size = Number.isFinite(maxBytes) ? roughBytes(sent) : 0;
      if (items.length === maxItems || (items.length > 0 && bytes + size > maxBytes)) {
        yield { items, next: String(last) };
        items = [];
        bytes = 0;
        await timeSlice.next();
      }

      items.push(sent);
      bytes += size;
      last = cursor;
      count += 1;
    }

    if (timeSlice.isOver) await timeSlice.next();
    signal?.throwIfAborted();
  }

  // A list that stopped at its limit may have more items.
  yield {
    items,
    next: count === input.limit ? String(last) : undefined,
    ...(Object.keys(gaps).length > 0 && { gaps }),
  };
}

/**
 * Returns every item of a list. Runs and history are a consistent snapshot. Items are read in time slices, because
 * there may be millions.
 */
export async function listAll<Name extends ListName>(
  context: QueryContext,
  name: Name,
  input: InputOf<Name>,
): Promise<readonly OutputOf<Name>[]> {
  const pageOptions = { maxItems: Number.POSITIVE_INFINITY, maxBytes: Number.POSITIVE_INFINITY };
  const { value } = await paginate(context, name, input, { ...pageOptions, serialize: (item) => item }).next();
  return value?.items ?? [];
}
