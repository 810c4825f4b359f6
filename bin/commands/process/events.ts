/** `kron events`: prints recent events from the journal. With `-f`, follows new ones, even across runtime restarts. */

import { isGone } from "../../../src/admin/storage.ts";
import { endOfEntry, nextPosition } from "../../../src/contract/events/event-position.ts";
import { type EventType, eventTypes } from "../../../src/contract/events/event-types.ts";
import type { FeedItem } from "../../../src/contract/results/results.ts";
import { toJsonValue } from "../../../src/core/values/json.ts";
import type { ReplayQuery } from "../../../src/host/storage/replay-events.ts";
import { systemClock } from "../../../src/system/system.ts";
import { requireStorage, waitForRuntime, withStorage } from "../../connect/connect.ts";
import { reportDamage } from "../../connect/notes.ts";
import { type CommandContext, jsonVersion, type Options, parseCountOption } from "../../context.ts";
import { CommandError, ExitCode, type ExitCodeValue } from "../../exit-codes.ts";
import { printable } from "../../format/printable.ts";
import { eventJson, formatEventLine, type PrintableEvent } from "../../format/timer-text.ts";
import { displayZone, formatLocalTime, parseTimeOption } from "../../format/times.ts";

/** Each `type` is an event type, or a `kron.on()` event name, which may cover several types. */
type EventsOptions = Options<"limit" | "since" | "after" | "to" | "timer", "follow"> & {
  readonly type?: readonly string[];
};
type Filter = Pick<ReplayQuery, "types" | "timerId">;
type EventRange = Omit<ReplayQuery, keyof Filter>;
type PrintEvent = (event: PrintableEvent) => void;

const fullRange: EventRange = {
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
  const past = parseRange(options, context);
  const filter = { types: expandTypes(options.type), timerId: options.timer };

  const zone = displayZone(context);
  const printEvent: PrintEvent = (event) => {
    if (isForServer()) output.jsonLine(toJsonValue(eventJson(event), "tagged") as object);
    else if (output.options.isJson) output.jsonLine(eventJson(event));
    else output.line(formatEventLine(event, zone, output));
  };

  if (options.follow !== true) return await printPast(context, { ...filter, ...past }, printEvent);
  if (context.isOffline) {
    throw new CommandError(ExitCode.USAGE, "-f needs Kron to be running, so it can't be combined with --offline");
  }
  if (options.to !== undefined) throw new CommandError(ExitCode.USAGE, "-f can't be combined with --to");

  const includesPast = [options.limit, options.since, options.after].some((option) => option !== undefined);
  return follow(context, filter, includesPast ? past : undefined, printEvent);
}

/** `replayInChildProcess` needs results to keep their types, and has to count the hidden events to give the rest their IDs. */
function isForServer(): boolean {
  return process.env.KRON_REPLAY_JSON === "tagged";
}

/** Converts the options to a range of past events. Defaults to the last 20. */
function parseRange({ limit, since, after, to }: EventsOptions, context: CommandContext): EventRange {
  const index = (text: string | undefined, option: string, fallback: number): number =>
    text === undefined
      ? fallback
      : parseCountOption(text, option, { fallback: 0, min: 0, max: Number.MAX_SAFE_INTEGER });
  const isAll = limit === undefined && (since !== undefined || after !== undefined);
  return {
    after: endOfEntry(index(after, "--after", 0)),
    untilIndex: index(to, "--to", Number.POSITIVE_INFINITY),
    sinceMs: since === undefined ? Number.NEGATIVE_INFINITY : parseTimeOption(since, "--since", context),
    limit: isAll ? undefined : parseCountOption(limit, "--limit", { fallback: 20, min: 1, max: 100_000 }),
  };
}

function expandTypes(words: readonly string[] | undefined): ReadonlySet<EventType> | undefined {
  if (words === undefined) return undefined;
  return new Set(allTypes.filter((type) => words.includes(type) || words.includes(eventTypes[type])));
}

/** Prints past events, followed by any problems found in the files. */
async function printPast(context: CommandContext, query: ReplayQuery, printEvent: PrintEvent): Promise<ExitCodeValue> {
  const { timerId } = query;
  let count = 0;
  const offline = await replay(context, query, (event) => {
    count += 1;
    printEvent(event);
  });

  // Empty output would be misleading for a timer that doesn't exist, so report that as an error.
  if (count === 0 && timerId !== undefined && offline.state.tombstones.get(timerId) === undefined) {
    (await import("../../../src/engine/commands/find-item.ts")).findItem(offline.state, timerId);
  }
  return reportDamage(context, offline);
}

/** Prints past events and notes any entries that were pruned. Returns the data as it was read, already closed. */
async function replay(context: CommandContext, query: ReplayQuery, printEvent: PrintEvent) {
  const { replayEvents } = await import("../../../src/host/storage/replay-events.ts");
  const { output } = context;
  const onHidden = (index: number): void => {
    if (isForServer()) output.jsonLine({ version: jsonVersion, index, type: "HIDDEN" });
  };
  const { readResult, pruned } = await withStorage(context, async (storage) => {
    const result = await replayEvents((watch) => storage.replay(watch), query, printEvent, onHidden);
    await result.readResult.close();
    return result;
  });
  if (pruned === undefined) return readResult;

  if (output.options.isJson) printEvent({ type: "DROPPED", event: pruned });
  output.message(
    `note: events up to ${formatLocalTime(pruned.prunedUntilMs, displayZone(context))} (entries ${pruned.firstIndex} to ${pruned.lastIndex}) were pruned from the journal; \`kron timer history\` shows the outcomes of those runs`,
  );
  return readResult;
}

/**
 * Prints `past`, then follows new events until the process is stopped. After a reconnect, it catches up from the
 * journal without repeating events. Waits while no runtime is running, and rejects on any other error.
 */
async function follow(
  context: CommandContext,
  filter: Filter,
  past: EventRange | undefined,
  printEvent: PrintEvent,
): Promise<never> {
  const { output } = context;
  const request = { types: filter.types && [...filter.types], timerId: filter.timerId, begin: true };

  let backlog = past;
  let position = endOfEntry(0);
  let hasBegun = false;
  const onItem = async (item: FeedItem): Promise<void> => {
    if (item.kind === "dropped") {
      printEvent({ type: "DROPPED", event: { atMs: systemClock().nowMs(), count: item.count } });
      position = item.position;
    } else if (item.kind === "begin") {
      if (backlog !== undefined) await replay(context, { ...filter, ...backlog, untilIndex: item.index }, printEvent);
      backlog = undefined;
      hasBegun = true;
      position = endOfEntry(item.index);
    } else {
      printEvent(item);
      if (item.index !== undefined) position = nextPosition(position, item.index);
    }
  };

  let hasNotified = false;
  const onAbsent = ({ message }: Error): void => {
    if (!hasNotified) output.message(`note: ${printable(message)}; waiting to connect`);
    hasNotified = true;
  };

  for (;;) {
    const { client } = await waitForRuntime(context, { onAbsent });
    hasNotified = true;
    try {
      for await (const item of client.stream("events", request, { window })) {
        await onItem(item);
        output.flush();
      }
    } catch (error) {
      if (!isGone(error)) throw error;
      // Another process may be about to take over.
      output.message("note: Lost the connection to the scheduler; waiting to reconnect");
    } finally {
      await client.close();
    }

    // Until a stream has begun, there is no position to catch up from.
    if (hasBegun) backlog ??= { ...fullRange, after: position };
  }
}
