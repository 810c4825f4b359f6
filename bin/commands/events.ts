/** `kron events`: prints the latest events from the journal, and with `-f` also new ones, even across restarts of the runtime. */

import type { FeedItem } from "../../src/api/results.ts";
import { isKronError } from "../../src/core/errors.ts";
import { type EventType, eventTypes } from "../../src/engine/event-types.ts";
import { systemClock } from "../../src/system/system.ts";
import { pause } from "../../src/system/waiting.ts";
import { type CommandContext, type Options, readCount } from "../context.ts";
import { CommandError, ExitCode, type ExitCodeValue } from "../exit-codes.ts";
import { printable } from "../text/printable.ts";
import { isInAllSpaces, spacesOf, watchSpaces } from "./all-spaces.ts";
import { connectLive, hasEndpoint, isGone, type Live } from "./live.ts";
import type { EventPosition, PastEvents } from "./offline/past-events.ts";
import { checkDirectory } from "./runtime-presence.ts";
import { eventJson, eventLine, type ShownEvent } from "./timer-text.ts";
import { displayZone, readMoment } from "./times.ts";

/** A type may also be a name for `kron.on()`, which stands for several types. */
type EventsOptions = Options<"limit" | "since" | "after" | "to" | "timer", "follow"> & {
  readonly type?: readonly string[];
};
type Filter = Pick<PastEvents, "types" | "timerId">;
type Past = Omit<PastEvents, keyof Filter>;
type Show = (event: ShownEvent) => void;

/** One log: a data directory, or a space of a store. */
interface Space {
  readonly number: number;
  readonly context: CommandContext;
  /** Whether its events of this type only repeat those of the first space, which is shown too. */
  readonly repeats: (type: EventType) => boolean;
  readonly show: Show;
}

const everything: Past = {
  after: { index: 0, shown: Number.POSITIVE_INFINITY },
  untilIndex: Number.POSITIVE_INFINITY,
  sinceMs: Number.NEGATIVE_INFINITY,
  count: undefined,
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
  const found = await spacesOf(context);
  const spaceOf = (number: number, own: CommandContext): Space => ({
    number,
    context: own,
    repeats: (type) => number > 0 && found.has(0) && isInAllSpaces(type),
    show(event) {
      const space = context.store === undefined ? undefined : number;
      if (output.options.isJson) output.jsonLine(eventJson({ ...event, space }));
      else output.line(eventLine(event, zone, output));
    },
  });
  const spaces = [...found].map(([number, own]) => spaceOf(number, own));
  if (spaces.length > 1 && (options.after ?? options.to) !== undefined) {
    const message = `An index belongs to one space, but the timers are in spaces ${[...found.keys()].join(", ")}`;
    throw new CommandError(ExitCode.USAGE, message, "Add ?space=… to the URL; --json shows the space of each event");
  }
  if (options.follow !== true) return await showPast(spaces, { ...filter, ...past });
  if (context.isOffline) {
    throw new CommandError(ExitCode.USAGE, "-f needs a running runtime, so it does not work with --offline");
  }
  if (options.to !== undefined) throw new CommandError(ExitCode.USAGE, "-f and --to cannot be used together");
  const isPastWanted = [options.limit, options.since, options.after].some((option) => option !== undefined);
  const stop = new AbortController();
  try {
    return await new Promise<never>((_, reject) => {
      const begin = (some: readonly Space[], wanted: Past | undefined): void => {
        const onBegin = wanted && pastOnceBegun(some, { ...filter, ...wanted });
        for (const space of some) follow(space, filter, onBegin, stop.signal).catch(reject);
      };
      begin(spaces, isPastWanted ? past : undefined);
      const isWanted = (): boolean => !stop.signal.aborted;
      // All events of a new space are new.
      watchSpaces(context, found, isWanted, (number, own) => begin([spaceOf(number, own)], everything));
    });
  } finally {
    stop.abort();
  }
}

/** Without options, the last twenty. */
function pastOf({ limit, since, after, to }: EventsOptions, context: CommandContext): Past {
  const index = (text: string | undefined, option: string, fallback: number): number =>
    text === undefined ? fallback : readCount(text, option, 0, 0, Number.MAX_SAFE_INTEGER);
  const isAll = limit === undefined && (since !== undefined || after !== undefined);
  return {
    after: { index: index(after, "--after", 0), shown: Number.POSITIVE_INFINITY },
    untilIndex: index(to, "--to", Number.POSITIVE_INFINITY),
    sinceMs: since === undefined ? Number.NEGATIVE_INFINITY : readMoment(since, "--since", context),
    count: isAll ? undefined : readCount(limit, "--limit", 20, 1, 100_000),
  };
}

function typesOf(words: readonly string[] | undefined): ReadonlySet<EventType> | undefined {
  if (words === undefined) return undefined;
  return new Set(allTypes.filter((type) => words.includes(type) || words.includes(eventTypes[type])));
}

/** Prints the earlier events of all spaces in the order of their times. `ends` has the last entry of each, if they differ. */
async function showPast(
  spaces: readonly Space[],
  wanted: PastEvents,
  ends?: ReadonlyMap<Space, number>,
): Promise<ExitCodeValue> {
  const { pastEvents } = await import("./offline/past-events.ts");
  const { reportReading } = await import("./offline/offline.ts");
  const gathered: { atMs: number; space: Space; shown: ShownEvent }[] = [];
  let exitCode: ExitCodeValue = ExitCode.OK;
  for (const space of spaces) {
    const { context } = space;
    const { timerId } = wanted;
    const untilIndex = ends?.get(space) ?? wanted.untilIndex;
    const types = new Set([...(wanted.types ?? allTypes)].filter((type) => !space.repeats(type)));
    let count = 0;
    let atMs = 0;
    const take = (shown: ShownEvent): void => {
      count += 1;
      // The events of one space keep their order, also if its clock has stepped back.
      atMs = Math.max(atMs, (shown.event as { atMs?: number }).atMs ?? 0);
      if (spaces.length === 1) space.show(shown);
      else gathered.push({ atMs, space, shown });
    };
    const read = (dataDir: string) => pastEvents({ ...context, dataDir }, { ...wanted, untilIndex, types }, take);
    const offline = await (context.withCurrentLog?.(context.dataDir, read) ?? read(context.dataDir));
    if (ends !== undefined) continue;
    // A timer without events prints nothing. If the timer does not exist, that would be misleading.
    if (count === 0 && timerId !== undefined && offline.state.endedIds.get(timerId) === undefined) {
      (await import("../../src/engine/find-timer.ts")).findTimer(offline.state, timerId);
    }
    exitCode = reportReading(context, offline) || exitCode;
  }
  gathered.sort((one, other) => one.atMs - other.atMs);
  for (const { space, shown } of gathered.slice(-(wanted.count ?? 0))) space.show(shown);
  return exitCode;
}

/** Called with the entry after which the new events of a space begin. These wait for the result. */
type OnBegin = (space: Space, index: number) => Promise<unknown>;

/** Prints the earlier events when all spaces have said where their new ones begin. */
function pastOnceBegun(spaces: readonly Space[], wanted: PastEvents): OnBegin {
  const ends = new Map<Space, number>();
  let allHaveBegun = (): void => undefined;
  const shown = new Promise<void>((resolve) => {
    allHaveBegun = resolve;
  }).then(() => showPast(spaces, wanted, ends));
  return (space, index) => {
    if (ends.set(space, index).size === spaces.length) allHaveBegun();
    return shown;
  };
}

/**
 * Prints the events of a space until the process is stopped. Events between two runtimes are read from the journal, so none is lost or
 * repeated. Rejects with errors of the runtime, except its absence, and when `signal` aborts.
 */
async function follow(space: Space, filter: Filter, first: OnBegin | undefined, signal: AbortSignal): Promise<never> {
  const { context, show } = space;
  const { output } = context;
  const asked = { types: filter.types && [...filter.types], timerId: filter.timerId, begin: true };
  let onBegin = first;
  let position: EventPosition = { index: 0, shown: 0 };
  const take = async (item: FeedItem): Promise<void> => {
    if (item.kind === "dropped") {
      show({ type: "DROPPED", event: { atMs: systemClock().nowMs(), count: item.count } });
    } else if (item.kind === "begin") {
      await onBegin?.(space, item.index);
      onBegin = undefined;
      position = { index: item.index, shown: Number.POSITIVE_INFINITY };
    } else {
      if (!space.repeats(item.type)) show(item);
      const { index } = item;
      if (index !== undefined) position = { index, shown: index === position.index ? position.shown + 1 : 1 };
    }
  };
  // The first space speaks for all of them.
  const isQuiet = space.number !== (context.spaces?.[0] ?? 0);
  for (let isTold = isQuiet; ; isTold = true) {
    const { client } = await awaitLive(context, isTold, signal);
    try {
      for await (const item of client.stream("events", asked, { window, signal })) {
        await take(item);
        output.flush();
      }
    } catch (error) {
      if (!isGone(error)) throw error;
      const how = isKronError(error, "KRON_STOPPED") ? "has stopped" : "is gone";
      if (!isQuiet) output.message(`note: the runtime ${how}; waiting for the next`);
    } finally {
      await client.close();
    }
    onBegin ??= pastOnceBegun([space], { ...filter, ...everything, after: position });
  }
}

/** The runtime of the directory, as soon as there is one. Prints a message about the wait, unless `isTold`. */
async function awaitLive(context: CommandContext, isTold: boolean, signal: AbortSignal): Promise<Live> {
  const { dataDir, output } = context;
  for (let mustTell = !isTold; ; mustTell = false) {
    signal.throwIfAborted();
    try {
      await context.findOwner?.(dataDir);
      if (hasEndpoint(dataDir)) return await connectLive(context);
    } catch (error) {
      if (!(error instanceof CommandError) || error.exitCode !== ExitCode.UNREACHABLE) throw error;
    }
    if (mustTell) output.message(`note: no Kron runtime is running in ${printable(dataDir)}; waiting for one`);
    await pause(systemClock(), waitMs);
  }
}
