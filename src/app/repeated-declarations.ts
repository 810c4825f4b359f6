/** Tells a timer that's declared twice from two timers with one ID. */

import { definitionKey } from "../core/model/items/definition-codec.ts";
import { isSameTags } from "../core/model/tags.ts";
import { isEqualValue } from "../core/values/encoded-value.ts";
import type { Registration } from "../engine/commands/registration.ts";

/** How long before its call a time may have been computed. A calendar interval also rounds its start to a second. */
const computingMs = 2_000;

/** Whether two calls ask for the same timer. A time that has only moved along with the clock, as `new Date()` does, is the same. */
export function hasSameOptions(first: Registration, second: Registration): boolean {
  if (first.group !== second.group || !isSameTags(first.tags, second.tags)) return false;
  if (!isEqualValue(first.payload, second.payload)) return false;

  const [a, b] = [splitTimes(first), splitTimes(second)];
  const maxDriftMs = Math.max(0, second.requestedAtMs - first.requestedAtMs) + computingMs;
  const isSameTime = (earlierMs: number | undefined, laterMs: number | undefined): boolean =>
    earlierMs === undefined || laterMs === undefined
      ? earlierMs === laterMs
      : earlierMs <= laterMs && laterMs <= earlierMs + maxDriftMs;
  return a.key === b.key && a.timesMs.every((timeMs, at) => isSameTime(timeMs, b.timesMs[at]));
}

/** Separates a timer's times from the rest of its definition. */
function splitTimes({ definition, atMs }: Registration): { key: string; timesMs: (number | undefined)[] } {
  const { startsMs, endsMs, schedule, ...rest } = definition;
  const isCalendar = schedule.kind === "calendar";
  return {
    key: definitionKey({ ...rest, schedule: isCalendar ? { ...schedule, first: 0 } : schedule }),
    timesMs: [atMs, isCalendar ? schedule.first * 1_000 : startsMs, endsMs],
  };
}
