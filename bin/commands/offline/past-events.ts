/** Creates events from the journal: the same, in the same order, that a runtime emits. */

import type { LogRecord } from "../../../src/core/record.ts";
import { typeOfEvent } from "../../../src/engine/event-hub.ts";
import type { EventType } from "../../../src/engine/event-types.ts";
import { type EventSink, emitRecord, type KronEvents } from "../../../src/engine/events.ts";
import { nodeDisk } from "../../../src/journal/node-disk.ts";
import { type OnApplied, readByOlder, readDirectory } from "../../../src/runtime/read-directory.ts";
import { systemClock } from "../../../src/system/system.ts";
import type { CommandContext } from "../../context.ts";
import { checkDirectory } from "../runtime-presence.ts";
import { eventJson, type ShownEvent } from "../timer-text.ts";
import { displayZone } from "../times.ts";
import { type Offline, offlineOf } from "./offline.ts";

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
  const offline = offlineOf(context, directory, displayZone(context));
  await offline.close();
  const firstIndex = gathering.firstIndex || offline.state.appliedIndex + 1;
  const { index } = wanted.after;
  if (index > 0 && firstIndex > index + 1) tellMissing(context, index + 1, firstIndex - 1);
  return offline;
}

function tellMissing({ output }: CommandContext, firstIndex: number, lastIndex: number): void {
  if (output.options.isJson) output.jsonLine(eventJson({ type: "DROPPED", event: { firstIndex, lastIndex } }));
  output.message(
    `note: the journal no longer holds entries ${firstIndex} to ${lastIndex}, so their events are missing; \`kron timer history\` shows how runs ended`,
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
