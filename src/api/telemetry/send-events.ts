/**
 * The `events` stream on the socket: feeds a cursor on the event ring to the client as fast as it grants credit. See
 * docs/internals/ipc-protocol.md#event-stream.
 */

import { endOfEntry, nextPosition } from "../../contract/events/event-position.ts";
import { eventTypeNames, eventTypes } from "../../contract/events/event-types.ts";
import type { InputOf } from "../../contract/operations.ts";
import type { FeedItem } from "../../contract/results/results.ts";
import { isAppId } from "../../core/state/worker-table.ts";
import { localityIn, storedIdOf } from "../../engine/events/event-hub.ts";
import { processIdOf } from "../../engine/events/event-origin.ts";
import type { IpcStream } from "../../ipc/methods.ts";
import type { ResumableSubscriber } from "../../snapshot/checkpointer.ts";
import type { ServedRuntime } from "../shared/served-runtime.ts";
import { openCursor, type RingEvent } from "./event-ring.ts";

const defaultBacklog = 4_096;

/** For each open stream with a `streamId`, the function that ends it once its backlog is sent. */
const finishers = new Map<string, () => void>();

/** Sends events until the client cancels or disconnects, or a stream with the same `streamId` replaces this one. */
export function sendEvents(
  runtime: ServedRuntime,
  { types = eventTypeNames, timerId, keep = defaultBacklog, begin = false, streamId }: InputOf<"events">,
  stream: IpcStream,
): void {
  // If the client is already gone, no abort event would ever close the cursor.
  if (stream.signal.aborted) return;

  const wantedTypes = new Set(types);
  /** The position after the last event that was sent or dropped. */
  let position = endOfEntry(runtime.engine.state.appliedIndex);
  let firstItem: FeedItem | undefined = begin ? { kind: "begin", index: position.index } : undefined;
  let droppedCount = 0;
  let isPositionPending = false;
  let isReplaced = false;

  const advancePast = ({ index }: RingEvent): void => {
    if (index !== undefined) position = nextPosition(position, index);
  };
  const onDrop = (event: RingEvent): void => {
    droppedCount += 1;
    advancePast(event);
  };

  const withLocality = ({ event, origin }: RingEvent): unknown => {
    if (origin === undefined || streamId === undefined || !isAppId(streamId)) return event;
    return { ...(event as object), ...localityIn(processIdOf(runtime.engine, streamId), origin) };
  };

  /** Returns whether the client has been sent everything. */
  const flush = (): boolean => {
    if (firstItem !== undefined && !stream.push(firstItem)) return false;
    firstItem = undefined;

    for (;;) {
      if (droppedCount > 0 && !stream.push({ kind: "dropped", count: droppedCount, position })) return false;
      droppedCount = 0;

      const next = cursor.peek();
      if (next === undefined) break;

      const { name, type, index } = next;
      const event = withLocality(next);
      try {
        if (!stream.push({ kind: "event", name, type, event, ...(index !== undefined && { index }) })) return false;
        advancePast(next);
      } catch {
        // The event can't be encoded.
        onDrop(next);
      }
      cursor.advance();
    }

    if (isReplaced) stream.end();
    return true;
  };

  /** Must not run in the middle of a log entry, because `begin` promises that the entry has no more events. */
  const flushBetweenEntries = (): void => {
    if (!flush() || !isPositionPending) return;
    const index = runtime.engine.state.appliedIndex;
    if (!stream.push({ kind: "begin", index })) return;
    isPositionPending = false;
    position = endOfEntry(index);
  };

  const cursor = openCursor(runtime, {
    names: [...new Set(Array.from(wantedTypes, (type) => eventTypes[type]))],
    accepts: ({ type, event }) => wantedTypes.has(type) && (timerId === undefined || storedIdOf(event) === timerId),
    maxBacklog: keep,
    onEvent: flush,
    onDrop,
  });

  const subscriber: ResumableSubscriber = {
    sendPosition: () => {
      isPositionPending = true;
      flushBetweenEntries();
    },
  };
  const removeSubscriber = begin ? runtime.snapshots.addSubscriber(subscriber) : undefined;

  const finish = (): void => {
    isReplaced = true;
    cursor.seal();
    flush();
  };
  if (streamId !== undefined) {
    finishers.get(streamId)?.();
    finishers.set(streamId, finish);
  }

  stream.signal.addEventListener("abort", () => {
    if (streamId !== undefined && finishers.get(streamId) === finish) finishers.delete(streamId);
    cursor.close();
    removeSubscriber?.();
  });
  stream.onCredit(flushBetweenEntries);
  flush();
}
