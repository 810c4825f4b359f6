/** `kron events`: prints the latest events from the journal, and with `-f` also new ones, even across restarts of the runtime. */

import { checkDirectory, hasEndpoint } from "../../src/admin/presence.ts";
import type { FeedItem } from "../../src/api/results.ts";
import { isKronError } from "../../src/core/errors.ts";
import { endOfEntry, nextPosition } from "../../src/engine/event-position.ts";
import { type EventType, eventTypes } from "../../src/engine/event-types.ts";
import type { ReplayQuery } from "../../src/runtime/replay-events.ts";
import { systemClock } from "../../src/system/system.ts";
import { pause } from "../../src/system/waiting.ts";
import { type CommandContext, type Options, readCount } from "../context.ts";
import { CommandError, ExitCode, type ExitCodeValue } from "../exit-codes.ts";
import { printable } from "../text/printable.ts";
import { connectLive, isGone, type Live } from "./live.ts";
import { eventJson, eventLine, type ShownEvent } from "./timer-text.ts";
import { displayZone, localTime, readMoment } from "./times.ts";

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
const waitMs = 300;
/** The most events on the way. The runtime keeps some more, and drops the rest. */
const window = 4_096;

/** Prints events. */
export async function events(context: CommandContext, options: EventsOptions): Promise<ExitCodeValue> {
  const { output } = context;
  checkDirectory(context.dataDir);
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
  const { reportReading } = await import("./offline/offline.ts");
  const { timerId } = wanted;
  let count = 0;
  const offline = await replay(context, wanted, (event) => {
    count += 1;
    show(event);
  });
  // A timer without events prints nothing. If the timer does not exist, that would be misleading.
  if (count === 0 && timerId !== undefined && offline.state.endedIds.get(timerId) === undefined) {
    (await import("../../src/engine/find-timer.ts")).findTimer(offline.state, timerId);
  }
  return reportReading(context, offline);
}

/** Prints past events and notes any entries that were pruned. Returns the directory as it was read, already closed. */
async function replay(context: CommandContext, wanted: ReplayQuery, show: Show) {
  const { replayEvents } = await import("../../src/runtime/replay-events.ts");
  const { offlineOf } = await import("../../src/admin/offline.ts");
  const { output, progress } = context;
  const read = async (dataDir: string) => {
    checkDirectory(dataDir);
    const { directory, pruned } = await replayEvents(dataDir, wanted, show, progress);
    const offline = offlineOf({ ...context, dataDir }, directory);
    await offline.close();
    if (pruned === undefined) return offline;
    if (output.options.isJson) show({ type: "DROPPED", event: pruned });
    output.message(
      `note: events up to ${localTime(pruned.prunedUntilMs, displayZone(context))} (entries ${pruned.firstIndex} to ${pruned.lastIndex}) were pruned from the journal; \`kron history\` shows how those runs ended`,
    );
    return offline;
  };
  return context.withCurrentLog?.(read) ?? read(context.dataDir);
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
  for (let isTold = false; ; isTold = true) {
    const { client } = await awaitLive(context, isTold);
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

/** The runtime of the directory, as soon as there is one. Prints a message about the wait, unless `isTold`. */
async function awaitLive(context: CommandContext, isTold: boolean): Promise<Live> {
  const { dataDir, output } = context;
  for (let mustTell = !isTold; ; mustTell = false) {
    try {
      await context.findOwner?.();
      if (hasEndpoint(dataDir)) return await connectLive(context);
    } catch (error) {
      if (!(error instanceof CommandError) || error.exitCode !== ExitCode.UNREACHABLE) throw error;
    }
    if (mustTell) output.message(`note: no Kron runtime is running in ${printable(dataDir)}; waiting for one`);
    await pause(systemClock(), waitMs);
  }
}
