import type { Entry, Snapshot } from "../../src/raft/core/entry.ts";
import {
  isLocalThread,
  LOCAL_APPEND_THREAD,
  LOCAL_APPLY_THREAD,
  type Message,
  type Ready,
} from "../../src/raft/core/message.ts";

/** A `Ready` flattened for a node with synchronous storage: write, send `messages`, apply, then step `selfMessages`. */
export interface FlatReady extends Ready {
  readonly snapshot: Snapshot | undefined;
  readonly committedEntries: readonly Entry[];
  /** Messages that the node sends to itself. */
  readonly selfMessages: readonly Message[];
}

/** Flattens the append and apply requests in `ready`. */
export function flattenReady(ready: Ready): FlatReady {
  const requests = ready.messages.filter(({ to }) => isLocalThread(to));
  const responses = requests.flatMap((request) => request.responses);
  const isToSelf = ({ to }: Message): boolean => to === requests[0]?.from;
  return {
    ...ready,
    snapshot: requests.find(({ to }) => to === LOCAL_APPEND_THREAD)?.snapshot,
    committedEntries: requests.find(({ to }) => to === LOCAL_APPLY_THREAD)?.entries ?? [],
    messages: [
      ...ready.messages.filter(({ to }) => !isLocalThread(to)),
      ...responses.filter((message) => !isToSelf(message)),
    ],
    selfMessages: responses.filter(isToSelf),
  };
}
