/**
 * Keeps an app's listeners working while it shares a deployment with 1.0.0-rc.1.
 *
 * An rc.1 leader rejects a subscription with an event type that it doesn't know. So an app marks its stream's ID, which
 * is free-form, and asks for `TIMER_CANCELLED` in place of `JOB_CANCELLED`. Apps ignore events that have no listener.
 */

import { type EventName, storedIdOf } from "./event-hub.ts";
import type { EventType } from "./event-types.ts";

/** Starts the `streamId` of every app that's newer than rc.1. */
export const streamIdPrefix = "2:";

/** Returns the types that an app asks for, given the ones that it wants. */
export function typesToRequest(types: readonly EventType[]): EventType[] {
  return types.map((type) => (type === "JOB_CANCELLED" ? "TIMER_CANCELLED" : type));
}

/** Returns the types that the leader sends, given the ones that a stream asked for. */
export function typesToSend(types: readonly EventType[], streamId: string | undefined): readonly EventType[] {
  return streamId?.startsWith(streamIdPrefix) && types.includes("TIMER_CANCELLED")
    ? [...types, "JOB_CANCELLED"]
    : types;
}

/** An rc.1 app listens for `progress`, and expects every job to have a `timerId`. */
export function eventToSend<Item extends { readonly name: EventName; readonly event: unknown }>(
  item: Item,
  streamId: string | undefined,
): Item {
  if (streamId === undefined || streamId.startsWith(streamIdPrefix)) return item;

  const timerId = storedIdOf(item.event);
  if (timerId === undefined) return item;
  const name = item.name === "job:progress" ? "progress" : item.name;
  return { ...item, name, event: { ...(item.event as object), timerId } };
}
