/** `kron events`: prints recent events from the journal. With `-f`, follows new ones, even across runtime restarts. */

import { isGone } from "../../../src/admin/storage.ts";
import type { FeedItem } from "../../../src/api/contract/results.ts";
import { endOfEntry, nextPosition } from "../../../src/engine/events/event-position.ts";
import { type EventType, eventTypes } from "../../../src/engine/events/event-types.ts";
import { isKronError } from "../../../src/primitives/errors.ts";
import type { ReplayQuery } from "../../../src/runtime/storage/replay-events.ts";
import { systemClock } from "../../../src/system/system.ts";
import { requireStorage, waitForRuntime, withStorage } from "../../connect/connect.ts";
import { reportReading, sayNoRuntime } from "../../connect/notes.ts";
import { type CommandContext, type Options, readCount } from "../../context.ts";
import { CommandError, ExitCode, type ExitCodeValue } from "../../exit-codes.ts";
import { eventJson, eventLine, type ShownEvent } from "../../format/timer-text.ts";
import { displayZone, localTime, readMoment } from "../../format/times.ts";

/** Each `type` is an event type, or a `kron.on()` event name that covers several types. */
type EventsOptions = Options<"limit" | "since" | "after" | "to" | "timer", "follow"> & {
  readonly type?: readonly string[];
};
type Filter = Pick<ReplayQuery, "types" | "timerId">;
type Past = Omit<ReplayQuery, keyof Filter>;
type Show = (event: ShownEvent) => void;

const everything: Past = {
  after: endOfEntry(0),
  untilIndex: Number.POSITIVE_INFINITY,
  sinceMs: Number.NEGATIVE_INFINITY,
  limit: undefined,
};
const allTypes = Object.keys(eventTypes) as EventType[];
/** The most events in flight. The runtime buffers some more and drops the rest. */
const window = 4_096;

/** Prints past events, or follows new ones with `-f`. */
export async function events(context: CommandContext, options: EventsOptions): Promise<ExitCodeValue> {
  const { output } = context;
  await requireStorage(context);
  const past = pastOf(options, context);
  const filter = { types: typesOf(options.type), timerId: options.timer };
  const zone = displayZone(context);
  const show: Show = (event) => {
    if (output.options.isJson) output.jsonLine(eventJson(event));
    else output.line(eventLine(event, zone, output));
  };
  if (options.follow !== true) return await showPast(context, { ...filter, ...past }, show);
  if (context.isOffline) {
    throw new CommandError(ExitCode.USAGE, "-f needs Kron to be running, so it can't be combined with --offline");
  }
  if (options.to !== undefined) throw new CommandError(ExitCode.USAGE, "-f can't be combined with --to");
  const isPastWanted = [options.limit, options.since, options.after].some((option) => option !== undefined);
  return follow(context, filter, isPastWanted ? past : undefined, show);
}

/** Converts the options to a range of past events. Defaults to the last 20. */
function pastOf({ limit, since, after, to }: EventsOptions, context: CommandContext): Past {
  const index = (text: string | undefined, option: string, fallback: number): number =>
    text === undefined ? fallback : readCount(text, option, 0, 0, Number.MAX_SAFE_INTEGER);
  const isAll = limit === undefined && (since !== undefined || after !== undefined);
  return {
    after: endOfEntry(index(after, "--after", 0)),
    untilIndex: index(to, "--to", Number.POSITIVE_INFINITY),
    sinceMs: since === undefined ? Number.NEGATIVE_INFINITY : readMoment(since, "--since", context),
    limit: isAll ? undefined : readCount(limit, "--limit", 20, 1, 100_000),
  };
}

function typesOf(words: readonly string[] | undefined): ReadonlySet<EventType> | undefined {
  if (words === undefined) return undefined;
  return new Set(allTypes.filter((type) => words.includes(type) || words.includes(eventTypes[type])));
}

/** Prints past events, followed by any problems found in the files. */
async function showPast(context: CommandContext, wanted: ReplayQuery, show: Show): Promise<ExitCodeValue> {
  const { timerId } = wanted;
  let count = 0;
  const offline = await replay(context, wanted, (event) => {
    count += 1;
    show(event);
  });
  // Empty output would be misleading for a timer that doesn't exist, so report that as an error.
  if (count === 0 && timerId !== undefined && offline.state.endedIds.get(timerId) === undefined) {
    (await import("../../../src/engine/commands/find-timer.ts")).findTimer(offline.state, timerId);
  }
  return reportReading(context, offline);
}

/** Prints past events and notes any entries that were pruned. Returns the data as it was read, already closed. */
async function replay(context: CommandContext, wanted: ReplayQuery, show: Show) {
  const { replayEvents } = await import("../../../src/runtime/storage/replay-events.ts");
  const { output } = context;
  const { reading, pruned } = await withStorage(context, async (storage) => {
    const result = await replayEvents((watch) => storage.replay(watch), wanted, show);
    await result.reading.close();
    return result;
  });
  if (pruned === undefined) return reading;
  if (output.options.isJson) show({ type: "DROPPED", event: pruned });
  output.message(
    `note: events up to ${localTime(pruned.prunedUntilMs, displayZone(context))} (entries ${pruned.firstIndex} to ${pruned.lastIndex}) were pruned from the journal; \`kron history\` shows the outcomes of those runs`,
  );
  return reading;
}

/**
 * Prints `past`, then follows new events until the process is stopped. After a reconnect, it catches up from the journal, so no event is
 * lost or repeated. Waits while no runtime is running, and rejects on any other error.
 */
async function follow(context: CommandContext, filter: Filter, past: Past | undefined, show: Show): Promise<never> {
  const { output } = context;
  const asked = { types: filter.types && [...filter.types], timerId: filter.timerId, begin: true };
  let backlog = past;
  let position = endOfEntry(0);
  const take = async (item: FeedItem): Promise<void> => {
    if (item.kind === "dropped") {
      show({ type: "DROPPED", event: { atMs: systemClock().nowMs(), count: item.count } });
      position = item.position;
    } else if (item.kind === "begin") {
      if (backlog !== undefined) await replay(context, { ...filter, ...backlog, untilIndex: item.index }, show);
      backlog = undefined;
      position = endOfEntry(item.index);
    } else {
      show(item);
      if (item.index !== undefined) position = nextPosition(position, item.index);
    }
  };
  let isTold = false;
  const onAbsent = (): void => {
    if (!isTold) sayNoRuntime(context, "waiting for it to start");
    isTold = true;
  };
  for (;;) {
    const { client } = await waitForRuntime(context, { onAbsent });
    isTold = true;
    try {
      for await (const item of client.stream("events", asked, { window })) {
        await take(item);
        output.flush();
      }
    } catch (error) {
      if (!isGone(error)) throw error;
      const how = isKronError(error, "KRON_STOPPED") ? "has stopped" : "is no longer reachable";
      output.message(`note: Kron ${how}; waiting for it to restart`);
    } finally {
      await client.close();
    }
    backlog ??= { ...everything, after: position };
  }
}
