/** Forwards a list from a follower to the leader, one part at a time. See `shared/leader-reads.ts`. */

import type { InputOf, ListName, OutputOf } from "../contract/operations.ts";
import { roughBytes } from "../contract/rough-bytes.ts";
import type { HistoryGaps } from "../core/model/runs/history.ts";
import type { CancelWait } from "../ports.ts";
import { randomId, systemRandom } from "../system/system.ts";
import { TimeSlice } from "../system/time-slice.ts";
import { type ListReader, readList } from "./lists.ts";
import type { Chunk } from "./shared/handler-table.ts";
import { isFollower, queryLeader } from "./shared/leader-reads.ts";
import type { ServedRuntime } from "./shared/served-runtime.ts";

/**
 * Requests the next part of a list. `input` describes what's left of it, so any leader can continue, and `listId` saves
 * it a scan.
 */
export interface ListRequest {
  readonly name: ListName;
  readonly input: InputOf<ListName>;
  readonly listId: string;
}

interface ListPart {
  readonly chunk: Chunk<unknown>;
  /** Only set on the last part. */
  readonly gaps: HistoryGaps | undefined;
}

/** Returns the `read` option for `paginate`, which on a follower fetches the list from the leader. */
export function listReaderOf<Name extends ListName>(runtime: ServedRuntime, signal?: AbortSignal): ListReader<Name> {
  if (!isFollower(runtime)) return readList;

  return async function* (context, name, wholeInput, onGaps) {
    const listId = randomId(systemRandom());
    for (let input = wholeInput; ;) {
      const response = await queryLeader<ListPart>(runtime, "list.part", { name, input, listId }, signal);
      if (response === undefined) return yield* readList(context, name, input, onGaps);

      const { chunk, gaps } = response.result;
      yield chunk as Chunk<OutputOf<Name>>;
      if (gaps !== undefined) return onGaps(gaps);
      input = { ...input, cursor: String(chunk.at(-1)?.[1]), limit: input.limit && input.limit - chunk.length };
    }
  };
}

const maxPartBytes = 1024 * 1024;
const maxOpenLists = 64;
/** A list is closed if its follower doesn't ask for the next part within this time. */
const listIdleMs = 10_000;

/** The lists that followers are partway through, by ID. Each returns its next part. */
const openLists = new Map<string, { readonly next: ListSource; readonly cancelExpiry: CancelWait }>();

type ListSource = (remaining: number | undefined, signal: AbortSignal) => Promise<ListPart>;

/** On the leader, returns the next part of a follower's list. */
export async function readListPart(
  runtime: ServedRuntime,
  request: ListRequest,
  signal: AbortSignal,
): Promise<ListPart> {
  const { listId, input } = request;
  const open = openLists.get(listId);
  open?.cancelExpiry();
  openLists.delete(listId);

  const next = open?.next ?? openList(runtime, request);
  const part = await next(input.limit, signal);
  if (part.gaps === undefined && openLists.size < maxOpenLists) {
    const cancelExpiry = runtime.realClock.wakeAfter(listIdleMs, () => openLists.delete(listId), false);
    openLists.set(listId, { next, cancelExpiry });
  }
  return part;
}

function openList(runtime: ServedRuntime, { name, input }: ListRequest): ListSource {
  const gaps: HistoryGaps = {};
  const chunks = (async function* () {
    yield* readList(runtime, name, input, (newGaps) => Object.assign(gaps, newGaps));
  })();

  return async (remaining, signal) => {
    const timeSlice = new TimeSlice(runtime.realClock);
    const chunk: Chunk<unknown>[number][] = [];
    // Never stop right at the limit, because a limit of 0 can't be requested.
    for (let bytes = 0; bytes < maxPartBytes || chunk.length === remaining;) {
      const { done, value } = await chunks.next();
      if (done === true) return { chunk, gaps };
      for (const entry of value) {
        chunk.push(entry);
        bytes += roughBytes(entry[0]);
      }

      if (timeSlice.isOver) await timeSlice.next();
      signal.throwIfAborted();
    }
    return { chunk, gaps: undefined };
  };
}
