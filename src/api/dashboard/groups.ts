/**
 * Groups timers and runs by task or ID prefix, so that a million timers fit on one screen. A `GroupKey` identifies a
 * group.
 */

import type { GroupKey } from "../../contract/results/dashboard-views.ts";
import { taskOfJob } from "../../core/apply/alerts/apply-alerts.ts";
import { lookupId, reservedPrefix, type Tenant } from "../../core/model/ids.ts";
import type { FinishedRun } from "../../core/model/runs/history.ts";
import { outcomeCode, Status } from "../../core/model/runs/outcome.ts";
import type { State } from "../../core/state/state.ts";
import { cachedScan } from "../shared/aggregates.ts";
import type { QueryContext } from "../shared/query-context.ts";
import { scanTimers } from "../shared/scan-timers.ts";
import { type Prefix, PrefixIndex } from "./prefixes.ts";

/** A prefix becomes a group once this many timers share it. */
const minPrefixGroupSize = 20;
const maxPrefixGroups = 100;
const maxTasks = 10_000;

/** How a timer was classified. Unless it's a task's job, its prefix number is added to `TIMER`. */
const Classification = { OTHER_TENANT: 1, JOB: 2, TIMER: 3 } as const;
const generationUnit = 2 ** 14;

export const overflowGroup: GroupKey = { kind: "others", id: "" };

/** Returns a string that identifies the group, for use as a map key. */
export function formatGroupKey({ kind, id }: GroupKey): string {
  return `${kind} ${id}`;
}

/** The timers that a query covers: one tenant's (`TimerGrouping`), or everyone's (`allTenants`). */
export interface Scope {
  /** Converts an ID in the log to the name that the response uses. */
  nameOf(id: string): string;
  /** The inverse of `nameOf`. */
  idOf(name: string): string;
  /**
   * Visits each timer in time slices, passing its group if it shares one. Resolves to the milliseconds spent, excluding
   * yields.
   */
  forEachTimer(
    context: QueryContext,
    visit: (timerIndex: number, shared: GroupKey | undefined) => void,
  ): Promise<number>;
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
    forEachTimer: (context, visit) => scanAllTimers(context, (timerIndex) => visit(timerIndex, undefined), signal),
    shareScan: (_context, _key, scan) => scan(),
  };
}

/** One tenant's timer groups. The keys of task and prefix groups are interned. */
export class TimerGrouping implements Scope {
  readonly tenant: Tenant;
  /** The prefixes that form groups, sorted. */
  prefixes: readonly string[] = [];
  readonly #state: State;
  readonly #prefixIndex: PrefixIndex;
  readonly #nameOffset: number;
  readonly #byTask = new Map<string, GroupKey>();
  /**
   * Each timer's classification from the first scan, so later scans can skip the ID. Encoded as
   * `generation * generationUnit + kind`.
   */
  readonly #classifications: Uint32Array;

  private constructor(state: State, tenant: Tenant) {
    this.tenant = tenant;
    this.#state = state;
    this.#prefixIndex = new PrefixIndex(tenant);
    this.#classifications = new Uint32Array(state.timers.indexCount);
    this.#nameOffset = (lookupId(tenant, "") as string).length;
  }

  /** Scans a tenant's timers to find its groups. */
  static of(context: QueryContext, tenant: Tenant): Promise<TimerGrouping> {
    const { state } = context.engine;
    return cachedScan(context.engine, tenant, ["grouping"], async () => {
      const grouping = new TimerGrouping(state, tenant);
      const prefixIndex = grouping.#prefixIndex;
      const classify = (timerIndex: number): number => {
        if (!prefixIndex.load(state.timers.ids, timerIndex)) return Classification.OTHER_TENANT;
        if (taskOfJob(state, timerIndex) !== undefined) return Classification.JOB;
        return Classification.TIMER + prefixIndex.count();
      };

      await scanAllTimers(context, (timerIndex) => {
        const kind = classify(timerIndex);
        grouping.#classifications[timerIndex] = generationOf(state, timerIndex) * generationUnit + kind;
      });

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
    // A name can't reach into another tenant, and no timer has the empty ID.
    return lookupId(this.tenant, name) ?? "";
  }

  shareScan<Result>({ engine }: QueryContext, key: readonly unknown[], scan: () => Promise<Result>): Promise<Result> {
    return cachedScan(engine, this.tenant, key, scan);
  }

  /**
   * Visits each of the tenant's timers in time slices. `shared` is the timer's group, or undefined if it's listed
   * individually.
   */
  forEachTimer(
    context: QueryContext,
    visit: (timerIndex: number, shared: GroupKey | undefined) => void,
  ): Promise<number> {
    const state = this.#state;
    return scanAllTimers(context, (timerIndex) => {
      const kind = (this.#classifications[timerIndex] ?? 0) - generationOf(state, timerIndex) * generationUnit;
      if (kind === Classification.TIMER) visit(timerIndex, undefined);
      else if (kind > Classification.TIMER && kind < generationUnit)
        visit(timerIndex, this.#prefixIndex.all[kind - Classification.TIMER - 1]?.timerGroup);
      else if (kind !== Classification.OTHER_TENANT && this.#prefixIndex.load(state.timers.ids, timerIndex))
        visit(timerIndex, this.#sharedGroup(taskOfJob(state, timerIndex)));
    });
  }

  /** Returns the key for a timer that's listed individually. */
  ungroupedKeyOf(timerIndex: number): GroupKey {
    return { kind: "timer", id: this.nameOf(this.#state.timers.idOf(timerIndex) ?? "") };
  }

  ofTimerIndex(timerIndex: number): GroupKey {
    this.#prefixIndex.load(this.#state.timers.ids, timerIndex);
    return this.#sharedGroup(taskOfJob(this.#state, timerIndex)) ?? this.ungroupedKeyOf(timerIndex);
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

/** Visits every timer in time slices. See `scanTimers`. */
export function scanAllTimers(
  { engine }: QueryContext,
  visit: (timerIndex: number) => void,
  signal?: AbortSignal,
): Promise<number> {
  // A recurring timer may take a search for its next due times, but a job takes less than reading the clock.
  return scanTimers(engine.state, visit, { signal, isCheap: (timerIndex) => engine.state.isJob(timerIndex) });
}

/** Returns a number below 2^16 that changes when the index is reused for another timer. */
function generationOf({ timers }: State, timerIndex: number): number {
  return timers.reference(timerIndex) % 65_521;
}

const dead = outcomeCode("DEAD");

/**
 * Whether the timer's latest run is dead, and nobody has dealt with that. A recurring timer stays dead until another run
 * finishes, but a job only until it's retried.
 */
export function isDead(state: State, timerIndex: number): boolean {
  const { timers } = state;
  if (timers.lastOutcome.get(timerIndex) !== dead || timers.dismissedAtMs.get(timerIndex) !== 0) return false;

  const status = timers.status.get(timerIndex);
  if (state.isJob(timerIndex)) return status === Status.DEAD;
  return status !== Status.CANCELLED && status !== Status.DISMISSED;
}
