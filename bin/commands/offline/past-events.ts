/** Creates events from the journal: the same, in the same order, that a runtime emits. */

import { type Offline, offlineOf } from "../../../src/admin/offline.ts";
import { checkDirectory } from "../../../src/admin/presence.ts";
import type { LogRecord } from "../../../src/core/record.ts";
import { typeOfEvent } from "../../../src/engine/event-hub.ts";
import type { EventType } from "../../../src/engine/event-types.ts";
import { type EventSink, emitRecord, type KronEvents } from "../../../src/engine/events.ts";
import { nodeDisk } from "../../../src/journal/node-disk.ts";
import { type OnApplied, readByOlder, readDirectory } from "../../../src/runtime/read-directory.ts";
import { systemClock } from "../../../src/system/system.ts";
import type { CommandContext } from "../../context.ts";
import { eventJson, type ShownEvent } from "../timer-text.ts";
import { displayZone, localTime } from "../times.ts";

/** A position between two events: after `shown` events of an entry (infinity for all of them). */
export interface EventPosition {
  readonly index: number;
  readonly shown: number;
}

/** Selects earlier events. */
export interface PastEvents {
  readonly types: ReadonlySet<EventType> | undefined;
  readonly timerId: string | undefined;
  /** Only events after this position. */
  readonly after: EventPosition;
  /** Only events up to this entry. */
  readonly untilIndex: number;
  readonly sinceMs: number;
  /** The number of last events; undefined for all, which are then shown while reading. */
  readonly count: number | undefined;
}

/** Passes events to `show`, and prints which entries the journal no longer has. Returns the closed reading. Rejects as `readDirectory`. */
export async function pastEvents(
  context: CommandContext,
  wanted: PastEvents,
  show: (event: ShownEvent) => void,
): Promise<Offline> {
  const { dataDir, progress } = context;
  checkDirectory(dataDir);
  const gathering = new Gathering(wanted, show);
  const begin = (): OnApplied => gathering.begin();
  const clock = systemClock();
  // The journal keeps the entries of the newest snapshot for some time, and the older snapshot allows to read them again. For the journal
  // of a node: if a runtime names an entry, it has applied it, but records that only later.
  const withUncommitted = wanted.untilIndex !== Number.POSITIVE_INFINITY;
  const watch = { begin, progress, withUncommitted };
  const directory =
    (await readByOlder(dataDir, nodeDisk, clock, watch, true)) ??
    (await readDirectory(dataDir, nodeDisk, clock, watch));
  gathering.end();
  const offline = offlineOf(context, directory);
  await offline.close();
  const firstIndex = gathering.firstIndex || offline.state.appliedIndex + 1;
  const { after, untilIndex, sinceMs, count = Number.POSITIVE_INFINITY } = wanted;
  const lastPrunedIndex = Math.min(firstIndex - 1, untilIndex);
  const prunedUntilMs = directory.snapshot.file?.meta.atMs ?? 0;
  const isPruned = lastPrunedIndex > after.index && prunedUntilMs >= sinceMs && gathering.heldCount < count;
  if (isPruned) reportPruned(context, { firstIndex: after.index + 1, lastIndex: lastPrunedIndex, prunedUntilMs });
  return offline;
}

function reportPruned(
  context: CommandContext,
  event: Record<"firstIndex" | "lastIndex" | "prunedUntilMs", number>,
): void {
  const { output } = context;
  if (output.options.isJson) output.jsonLine(eventJson({ type: "DROPPED", event }));
  const time = localTime(event.prunedUntilMs, displayZone(context));
  output.message(
    `note: events up to ${time} (entries ${event.firstIndex} to ${event.lastIndex}) were pruned from the journal; \`kron history\` shows how those runs ended`,
  );
}

/** Creates events from entries. A reading may begin again, but no event is shown twice. */
class Gathering implements EventSink {
  firstIndex = 0;
  readonly #wanted: PastEvents;
  readonly #show: (event: ShownEvent) => void;
  #last: ShownEvent[] = [];
  #after: EventPosition;
  #index = 0;
  /** The number of selected events in the current entry. */
  #selected = 0;

  constructor(wanted: PastEvents, show: (event: ShownEvent) => void) {
    this.#wanted = wanted;
    this.#show = show;
    this.#after = wanted.after;
  }

  /** How many events are held back for `end`. Only a query with a `count` holds any. */
  get heldCount(): number {
    return this.#last.length;
  }

  begin(): OnApplied {
    this.#last = [];
    this.firstIndex = 0;
    return (state, entry, applied) => {
      this.#index = state.appliedIndex;
      this.firstIndex ||= this.#index;
      this.#selected = 0;
      if (this.#index < this.#after.index || this.#index > this.#wanted.untilIndex) return;
      if (entry[0] < this.#wanted.sinceMs) return;
      for (const [i, outcome] of applied.outcomes.entries()) {
        emitRecord(this, state, entry[0], entry[i + 1] as LogRecord, outcome);
      }
    };
  }

  has(): boolean {
    return true;
  }

  emit<Name extends keyof KronEvents>(name: Name, ...[event]: KronEvents[Name]): void {
    const { types, timerId, count } = this.#wanted;
    const type = typeOfEvent(name, event);
    if (types?.has(type) === false) return;
    if (timerId !== undefined && (event as { timerId?: unknown }).timerId !== timerId) return;
    this.#selected += 1;
    if (this.#index === this.#after.index && this.#selected <= this.#after.shown) return;
    const shown = { type, event, index: this.#index };
    if (count === undefined) {
      this.#after = { index: this.#index, shown: this.#selected };
      this.#show(shown);
      return;
    }
    this.#last.push(shown);
    if (this.#last.length >= 2 * count) this.#last = this.#last.slice(-count);
  }

  end(): void {
    for (const event of this.#last.slice(-(this.#wanted.count ?? 0))) this.#show(event);
  }
}
