/** `kron events`: prints the latest events from the journal, and with `-f` also new ones, even across restarts of the runtime. */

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

/** A type may also be a name for `kron.on()`, which stands for several types. */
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
/** The most events on the way. The runtime keeps some more, and drops the rest. */
const window = 4_096;

/** Prints events. */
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
    throw new CommandError(ExitCode.USAGE, "-f needs a running runtime, so it does not work with --offline");
  }
  if (options.to !== undefined) throw new CommandError(ExitCode.USAGE, "-f and --to cannot be used together");
  const isPastWanted = [options.limit, options.since, options.after].some((option) => option !== undefined);
  return follow(context, filter, isPastWanted ? past : undefined, show);
}

/** Without options, the last twenty. */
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
  // A timer without events prints nothing. If the timer does not exist, that would be misleading.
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
    `note: events up to ${localTime(pruned.prunedUntilMs, displayZone(context))} (entries ${pruned.firstIndex} to ${pruned.lastIndex}) were pruned from the journal; \`kron history\` shows how those runs ended`,
  );
  return reading;
}

/**
 * Prints `past`, then new events until the process is stopped. Events between two runtimes are read from the journal, so none is lost or
 * repeated. Rejects with errors of the runtime, except its absence.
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
    if (!isTold) sayNoRuntime(context, "waiting for one");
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
      const how = isKronError(error, "KRON_STOPPED") ? "has stopped" : "is gone";
      output.message(`note: the runtime ${how}; waiting for the next`);
    } finally {
      await client.close();
    }
    backlog ??= { ...everything, after: position };
  }
}
