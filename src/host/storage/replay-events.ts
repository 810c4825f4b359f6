/**
 * Recreates past events from the journal: the same events, in the same order, that the runtime emitted, apart from
 * those of the jobs that have since been removed.
 *
 * A replay needs its own copy of the state, which takes memory and time. `kron events` does it in process. A server
 * runs that command in a child process instead, so its jobs aren't delayed.
 */

import { spawn } from "node:child_process";
import { createInterface } from "node:readline";
import type { JournalEvent, Replay } from "../../api/telemetry/event-feeds.ts";
import { createPositionCounter, type EventPosition, isAfter } from "../../contract/events/event-position.ts";
import type { EventType } from "../../contract/events/event-types.ts";
import { type LogRecord, timestampOf } from "../../core/model/record.ts";
import { fromTaggedJson } from "../../core/values/json.ts";
import { storedIdOf, typeOfEvent } from "../../engine/events/event-hub.ts";
import { type EventSink, emitEntry } from "../../engine/events/events.ts";
import { Removals } from "../../engine/events/removals.ts";
import { KronError } from "../../primitives/errors.ts";
import { inheritableEnvironment } from "../../runners/environment.ts";
import { withoutPreloads } from "../../system/process/node-options.ts";
import { bundledHint, packageFile } from "../../system/process/package-files.ts";
import type { DirectoryReadResult, OnApplied, ReadDirectoryOptions } from "./read-directory.ts";

/** Selects the events to replay. An undefined filter matches everything. */
export interface ReplayQuery {
  readonly types: ReadonlySet<EventType> | undefined;
  readonly timerId: string | undefined;
  readonly after: EventPosition;
  /** The last entry to replay, or Infinity. */
  readonly untilIndex: number;
  readonly sinceMs: number;
  /**
   * Report only this many of the latest events, once the whole journal is read. Without a limit, events are reported as
   * they're found.
   */
  readonly limit: number | undefined;
}

/** An event, with the index of the log entry that produced it. */
export interface ReplayedEvent {
  readonly type: EventType;
  readonly event: unknown;
  readonly index: number;
}

type ClosableResult = DirectoryReadResult & { close(): Promise<void> };

/** A replay's result, apart from the events themselves. */
export interface ReplayResult<ReadResult> {
  /** The caller must close its snapshot. */
  readonly readResult: ReadResult;
  /** Entries that might have had matching events, but are no longer in the journal. */
  readonly pruned: Readonly<Record<"firstIndex" | "lastIndex" | "prunedUntilMs", number>> | undefined;
}

/**
 * Reports each matching event once, oldest first. `read` replays a directory or store with the options it's given.
 * Without a limit, `onHidden` gets the entry of each event that's left out, for a caller that counts positions.
 */
export async function replayEvents<ReadResult extends ClosableResult>(
  read: (options: ReadDirectoryOptions) => Promise<ReadResult>,
  { types, timerId, after, untilIndex, sinceMs, limit }: ReplayQuery,
  onEvent: (event: ReplayedEvent) => void,
  onHidden?: (index: number) => void,
): Promise<ReplayResult<ReadResult>> {
  // `untilIndex` names an entry that a runtime has applied, so it's committed even if a cluster node's journal doesn't
  // say so yet.
  const withUncommitted = Number.isFinite(untilIndex);
  const removals = await findRemovals(read, withUncommitted);

  let reportedUntil = after;
  let latest: ReplayedEvent[] = [];
  let firstIndex: number | undefined;

  // Reading starts over if the runtime prunes a segment in the meantime.
  const onReplayStart = (): OnApplied => {
    latest = [];
    firstIndex = undefined;
    const nextPosition = createPositionCounter();
    let index = 0;
    const sink: EventSink = {
      has: () => true,
      emit(name, event) {
        const type = typeOfEvent(name, event);
        if (types?.has(type) === false) return;
        if (timerId !== undefined && storedIdOf(event) !== timerId) return;

        const position = nextPosition(index);
        if (!isAfter(position, reportedUntil)) return;

        const isHidden = removals.hides(event, index);
        if (limit === undefined) {
          reportedUntil = position;
          if (isHidden) onHidden?.(index);
          else onEvent({ type, event, index });
        } else if (!isHidden && latest.push({ type, event, index }) >= 2 * limit) latest = latest.slice(-limit);
      },
    };

    return (state, entry, applied) => {
      index = state.appliedIndex;
      firstIndex ??= index;
      if (index >= after.index && index <= untilIndex && timestampOf(entry) >= sinceMs)
        emitEntry(sink, state, entry, applied);
    };
  };

  const readResult = await read({ onReplayStart, withUncommitted });
  for (const event of latest.slice(-(limit ?? 0))) onEvent(event);

  const lastIndex = Math.min(firstIndex === undefined ? readResult.state.appliedIndex : firstIndex - 1, untilIndex);
  const prunedUntilMs = readResult.snapshot.file?.meta.atMs ?? 0;
  const isPruned =
    lastIndex > after.index && prunedUntilMs >= sinceMs && (limit === undefined || latest.length < limit);
  return { readResult, pruned: isPruned ? { firstIndex: after.index + 1, lastIndex, prunedUntilMs } : undefined };
}

/** A removal comes after the events that it hides, so finding them takes a pass of its own. */
async function findRemovals(
  read: (options: ReadDirectoryOptions) => Promise<ClosableResult>,
  withUncommitted: boolean,
): Promise<Removals> {
  const removals = new Removals();
  const onApplied: OnApplied = ({ appliedIndex }, entry, { outcomes }) => {
    for (const [at, outcome] of outcomes.entries()) removals.add(appliedIndex, entry[at + 1] as LogRecord, outcome);
  };

  const result = await read({ onReplayStart: () => onApplied, withUncommitted });
  await result.close();
  return removals;
}

/** Matches a line from `kron events --jsonl`. Flags in NODE_OPTIONS may print too. */
const eventLinePattern = /^\{"version":\d+,(?:"index":\d+,)?"type":"/;

/**
 * Returns a `Replay` that runs `kron events`. It rejects if the command fails, or is missing because Kron was bundled.
 */
export function replayInChildProcess(dataDir: string, store?: string): Replay {
  return async ({ types, firstIndex, lastIndex }, onEvent, signal) => {
    const range = ["--after", String(firstIndex - 1), "--to", String(lastIndex), "--type", types.join()];
    // Other users can read a command line, and a URL may have a password.
    const location = store === undefined ? ["--data-dir", dataDir] : [];
    const child = spawn(process.execPath, [programPath(), "events", "--jsonl", ...location, ...range], {
      env: { ...withoutPreloads(inheritableEnvironment(process.env)), KRON_STORE: store, KRON_REPLAY_JSON: "tagged" },
      stdio: ["ignore", "pipe", "ignore"],
      signal,
    });
    const exited = new Promise<number | null>((resolve) => {
      child.once("error", () => resolve(null)).once("close", resolve);
    });

    for await (const line of createInterface({ input: child.stdout })) {
      if (eventLinePattern.test(line)) onEvent(parseLine(line));
    }

    const exitCode = await exited;
    if (exitCode !== 0) throw new KronError("KRON_STOPPED", `Replaying past events failed with exit code ${exitCode}`);
  };
}

/** Finds the `kron` program, in the package or next to the sources. */
function programPath(): string {
  const here = (): string => import.meta.url;
  const path = packageFile("./kron.js", here) ?? packageFile("../../../bin/kron.js", here);
  if (path !== undefined) return path;
  throw new KronError("KRON_STOPPED", "Cannot replay past events, because Kron is bundled into this application", {
    hint: bundledHint,
  });
}

function parseLine(line: string): JournalEvent {
  const { version: _, index, ...event } = JSON.parse(line);
  for (const name of Object.keys(event)) event[name] = fromTaggedJson(event[name]);

  if (event.type === "HIDDEN") return { kind: "hidden", index };

  const { firstIndex, lastIndex } = event;
  return event.type === "DROPPED" ? { kind: "dropped", firstIndex, lastIndex } : { kind: "event", index, event };
}
