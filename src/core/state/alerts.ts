/** What the state keeps for notifications, besides their jobs. Changed by `apply` alone: see `apply-alerts.ts`. */

import { stableHash } from "../hash.ts";
import type { NotificationFacts, NotifiedTimer } from "../notification.ts";
import type { NotifyRule } from "../record.ts";

/** The latest notification of one cause on one channel. */
export interface Gathering {
  readonly channel: string;
  /** The id of its job. */
  readonly id: string;
  /** When it is due, or when its last attempt began. */
  readonly dueMs: number;
  /** The next one of this cause comes this much later, at the earliest. */
  readonly repeatMs: number;
  /** What has happened since its running attempt began. */
  readonly unsent?: { readonly dueMs: number; readonly facts: NotificationFacts };
}

/** A timer or task that was reported, and not yet as well again. */
export interface Trouble {
  readonly sinceMs: number;
  /** What was reported. */
  readonly events: readonly string[];
  /** When the last notification about it is due. */
  readonly toldAtMs: number;
  /** After a success: the timer that had it, and when it counts as well again. */
  readonly well?: { readonly timer: NotifiedTimer; readonly atMs: number };
}

/** A rule with a name for its channel. Rules with the same channel have the same name. */
export type ChannelRule = readonly [channel: string, rule: NotifyRule];

/** All of it as plain data, for snapshots and the digest. */
export type AlertLists = readonly [
  rules: readonly (readonly [source: string, rules: readonly NotifyRule[]])[],
  gatherings: readonly (readonly [cause: string, gathering: Gathering])[],
  troubles: readonly (readonly [subject: string, trouble: Trouble])[],
  longestMs: readonly (readonly [task: string, ms: number])[],
  slowRuns: readonly number[],
];

/** The most troubles, and the most tasks whose longest run is known. */
const entriesMax = 10_000;
/** Many are forgotten at once, as a `Map` passes all deleted keys each time it looks for its first one. */
const entriesKept = 9_000;

/** Rules, and what was reported. Values are replaced and never changed, so a snapshot need not copy them. */
export class Alerts {
  readonly #bySource = new Map<string, readonly NotifyRule[]>();
  #rules: readonly ChannelRule[] = [];
  #events: ReadonlySet<string> = new Set();
  /** By channel and cause. */
  readonly gatherings = new Map<string, Gathering>();
  /** By timer or task; the one that was noted last is the last. */
  readonly troubles = new Map<string, Trouble>();
  /** How long the longest success of the jobs of each task took. That of a timer is a column. */
  readonly longestMs = new Map<string, number>();
  /** Live runs that were reported as slow. */
  readonly slowRuns = new Set<number>();
  /** No trouble ends before this time. It only wakes the leader, so nodes may differ in it. */
  nextWellMs = Number.POSITIVE_INFINITY;

  /** The rules of all sources. */
  get rules(): readonly ChannelRule[] {
    return this.#rules;
  }

  rulesOf(source: string): readonly NotifyRule[] {
    return this.#bySource.get(source) ?? [];
  }

  /** Whether a rule asks for this event. */
  wants(event: string): boolean {
    return this.#events.has(event);
  }

  /** Replaces the rules of a source. */
  declare(source: string, rules: readonly NotifyRule[]): void {
    if (rules.length === 0) this.#bySource.delete(source);
    else this.#bySource.set(source, rules);
    const all = [...this.#bySource.values()].flat();
    this.#rules = all.map((rule) => [channelOf(rule), rule]);
    this.#events = new Set(all.flatMap(([, on]) => on));
  }

  /** Notes a trouble, and forgets the oldest beyond the limit. */
  noteTrouble(subject: string, trouble: Trouble): void {
    setLatest(this.troubles, subject, trouble);
    this.nextWellMs = Math.min(this.nextWellMs, trouble.well?.atMs ?? Number.POSITIVE_INFINITY);
  }

  noteLongest(task: string, ms: number): void {
    setLatest(this.longestMs, task, ms);
  }

  /** Undefined if there is nothing. */
  lists(): AlertLists | undefined {
    const { gatherings, troubles, longestMs, slowRuns } = this;
    const lists: AlertLists = [[...this.#bySource], [...gatherings], [...troubles], [...longestMs], [...slowRuns]];
    return lists.some(({ length }) => length > 0) ? lists : undefined;
  }

  /** Restores the result of `lists`. */
  restore([rules, gatherings, troubles, longestMs, slowRuns]: AlertLists): void {
    for (const [source, own] of rules) this.declare(source, own);
    for (const [cause, gathering] of gatherings) this.gatherings.set(cause, gathering);
    for (const [subject, trouble] of troubles) this.noteTrouble(subject, trouble);
    for (const [task, ms] of longestMs) this.noteLongest(task, ms);
    for (const run of slowRuns) this.slowRuns.add(run);
  }
}

function channelOf([definition]: NotifyRule): string {
  const text = JSON.stringify(definition);
  return `${stableHash(text)}-${stableHash(text, 1)}`;
}

function setLatest<Value>(map: Map<string, Value>, key: string, value: Value): void {
  map.delete(key);
  map.set(key, value);
  if (map.size <= entriesMax) return;
  for (const oldest of map.keys()) {
    map.delete(oldest);
    if (map.size <= entriesKept) break;
  }
}
