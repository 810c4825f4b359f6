/**
 * Groups items and runs by task or ID prefix, so that a million items fit on one screen. A `GroupKey` identifies a
 * group.
 */

import type { GroupKey } from "../../contract/results/dashboard-views.ts";
import { taskOfJob } from "../../core/apply/alerts/apply-alerts.ts";
import { lookupId, reservedPrefix, type Tenant } from "../../core/model/ids.ts";
import type { FinishedRun } from "../../core/model/runs/history.ts";
import type { State } from "../../core/state/state.ts";
import { cachedScan } from "../shared/aggregates.ts";
import type { QueryContext } from "../shared/query-context.ts";
import { scanItems } from "../shared/scan-items.ts";
import { type Prefix, PrefixIndex } from "./prefixes.ts";

/** A prefix becomes a group once this many items share it. */
const minPrefixGroupSize = 20;
const maxPrefixGroups = 100;
const maxTasks = 10_000;

/** How an item was classified. Its prefix number is added to `TIMER`. The tenant's own jobs of a task have none. */
const Classification = { OTHER_TENANT: 1, TIMER: 2 } as const;
const generationUnit = 2 ** 14;

export const overflowGroup: GroupKey = { kind: "others", id: "" };

/** Returns a string that identifies the group, for use as a map key. */
export function formatGroupKey({ kind, id }: GroupKey): string {
  return `${kind} ${id}`;
}

type VisitItem = (itemIndex: number, shared: GroupKey | undefined) => void;

/** The items that a query covers: one tenant's (`ItemGrouping`), or everyone's (`allTenants`). */
export interface Scope {
  /** Converts an ID in the log to the name that the response uses. */
  nameOf(id: string): string;
  /** The inverse of `nameOf`. */
  idOf(name: string): string;
  /**
   * Visits each item in time slices, passing its group if it shares one. Resolves to the milliseconds spent, excluding
   * yields.
   */
  forEachItem(context: QueryContext, visit: VisitItem): Promise<number>;
  /** Runs `scan`, or reuses the result of a recent scan with the same `key`. */
  shareScan<Result>(context: QueryContext, key: readonly unknown[], scan: () => Promise<Result>): Promise<Result>;
}

/**
 * The terminal UI's scope. IDs include their tenant, and nothing is grouped. Scans aren't shared: the terminal needs to
 * see the effect of a key press immediately, and paces its own polling.
 */
export function allTenants(signal: AbortSignal): Scope {
  return {
    nameOf: (id) => id,
    idOf: (name) => name,
    forEachItem: (context, visit) => scanAllItems(context, (itemIndex) => visit(itemIndex, undefined), signal),
    shareScan: (_context, _key, scan) => scan(),
  };
}

/** One tenant's item groups. The keys of task and prefix groups are interned. */
export class ItemGrouping implements Scope {
  readonly tenant: Tenant;
  /** The prefixes that form groups, sorted. */
  prefixes: readonly string[] = [];
  readonly #state: State;
  readonly #prefixIndex: PrefixIndex;
  readonly #nameOffset: number;
  readonly #byTask = new Map<string, GroupKey>();
  /**
   * Each item's classification, so later scans can skip the ID. Encoded as `generation * generationUnit + kind`.
   */
  readonly #classifications: Uint32Array;

  private constructor(state: State, tenant: Tenant) {
    this.tenant = tenant;
    this.#state = state;
    this.#prefixIndex = new PrefixIndex(tenant);
    this.#classifications = new Uint32Array(state.items.indexCount);
    this.#nameOffset = (lookupId(tenant, "") as string).length;
  }

  /** Scans a tenant's timers to find its groups. */
  static of(context: QueryContext, tenant: Tenant): Promise<ItemGrouping> {
    const { state } = context.engine;
    return cachedScan(context.engine, tenant, ["grouping"], async () => {
      const grouping = new ItemGrouping(state, tenant);
      const prefixIndex = grouping.#prefixIndex;
      const classify = (itemIndex: number): number => {
        if (!prefixIndex.load(state.items.ids, itemIndex)) return Classification.OTHER_TENANT;
        return Classification.TIMER + prefixIndex.count();
      };

      const visit = (itemIndex: number): void => {
        if (taskOfJob(state, itemIndex) === undefined) grouping.#remember(itemIndex, classify(itemIndex));
      };
      await scanItems(state, visit, { isCheap: true });

      const shared = prefixIndex.all
        .filter(({ count, text }) => count >= minPrefixGroupSize || text === reservedPrefix)
        .sort((a, b) => b.count - a.count);
      for (const prefix of shared.slice(0, maxPrefixGroups)) prefix.timerGroup = { kind: "prefix", id: prefix.text };
      grouping.prefixes = shared.flatMap(({ timerGroup: group }) => group?.id ?? []).sort();
      return grouping;
    });
  }

  nameOf(id: string): string {
    return id.slice(this.#nameOffset);
  }

  idOf(name: string): string {
    // A name can't reach into another tenant, and no item has the empty ID.
    return lookupId(this.tenant, name) ?? "";
  }

  shareScan<Result>({ engine }: QueryContext, key: readonly unknown[], scan: () => Promise<Result>): Promise<Result> {
    return cachedScan(engine, this.tenant, key, scan);
  }

  /**
   * Visits each of the tenant's items in time slices. `shared` is the item's group, or undefined if it's listed
   * individually.
   */
  forEachItem(context: QueryContext, visit: VisitItem): Promise<number> {
    return scanAllItems(context, (itemIndex) => this.visitItem(itemIndex, visit));
  }

  /** One visit of `forEachItem`. It does nothing for another tenant's item. */
  visitItem(itemIndex: number, visit: VisitItem): void {
    const state = this.#state;
    const kind = (this.#classifications[itemIndex] ?? 0) - generationOf(state, itemIndex) * generationUnit;
    if (kind === Classification.OTHER_TENANT) return;

    if (kind === Classification.TIMER) visit(itemIndex, undefined);
    else if (kind > Classification.TIMER && kind < generationUnit)
      visit(itemIndex, this.#prefixIndex.all[kind - Classification.TIMER - 1]?.timerGroup);
    else if (this.#prefixIndex.load(state.items.ids, itemIndex))
      visit(itemIndex, this.#sharedGroup(taskOfJob(state, itemIndex)));
    else this.#remember(itemIndex, Classification.OTHER_TENANT);
  }

  #remember(itemIndex: number, kind: number): void {
    this.#classifications[itemIndex] = generationOf(this.#state, itemIndex) * generationUnit + kind;
  }

  /** Returns the key for an item that's listed individually. */
  ungroupedKeyOf(itemIndex: number): GroupKey {
    return { kind: "timer", id: this.nameOf(this.#state.items.idOf(itemIndex) ?? "") };
  }

  ofItemIndex(itemIndex: number): GroupKey {
    this.#prefixIndex.load(this.#state.items.ids, itemIndex);
    return this.#sharedGroup(taskOfJob(this.#state, itemIndex)) ?? this.ungroupedKeyOf(itemIndex);
  }

  ofRow(row: Pick<FinishedRun, "timerId" | "task" | "isOneShot">): GroupKey {
    const task = row.isOneShot ? row.task : undefined;
    if (task === undefined) this.#prefixIndex.loadString(row.timerId);
    return this.#sharedGroup(task) ?? { kind: "timer", id: this.nameOf(row.timerId) };
  }

  /** Returns the task's group, or without a task, the prefix group of the most recently loaded ID. */
  #sharedGroup(task: string | undefined): Prefix["timerGroup"] {
    if (task === undefined) return this.#prefixIndex.lookup()?.timerGroup;

    let group = this.#byTask.get(task);
    if (group === undefined) {
      group = { kind: "task", id: task };
      if (this.#byTask.size < maxTasks) this.#byTask.set(task, group);
    }
    return group;
  }
}

/** Visits every item in time slices. See `scanItems`. */
export function scanAllItems(
  { engine }: QueryContext,
  visit: (itemIndex: number) => void,
  signal?: AbortSignal,
): Promise<number> {
  // A recurring timer may take a search for its next due times, but a job takes less than reading the clock.
  return scanItems(engine.state, visit, { signal, isCheap: (itemIndex) => engine.state.isJob(itemIndex) });
}

/** Returns a number below 2^16 that changes when the index is reused for another item. */
function generationOf({ items }: State, itemIndex: number): number {
  return items.reference(itemIndex) % 65_521;
}
