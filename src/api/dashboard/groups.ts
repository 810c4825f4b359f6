/** Groups timers and runs by task or ID prefix, so that a million timers fit on one screen. A `Subject` identifies a group. */

import type { FinishedRun } from "../../core/model/history.ts";
import { lookupId, reservedPrefix, type Tenant } from "../../core/model/ids.ts";
import { isDone, outcomeCode, Status } from "../../core/model/outcome.ts";
import { isOneShot } from "../../core/plan/recurrence.ts";
import type { State } from "../../core/state/state.ts";
import { systemClock } from "../../system/system.ts";
import { type Asked, walkTimers } from "../handlers/reads.ts";
import { walked } from "./aggregates.ts";
import { type Prefix, Prefixes } from "./prefixes.ts";
import type { Subject } from "./responses.ts";

/** A prefix becomes a group once this many timers share it. */
const sharedFrom = 20;
const sharedMax = 100;
const tasksMax = 10_000;

/** How a timer was classified. A recurring timer's prefix number is added to `TIMER`. */
const Found = { FOREIGN: 1, JOB: 2, TIMER: 3 } as const;
const stampUnit = 2 ** 14;

/** The overflow group. */
export const others: Subject = { kind: "others", id: "" };

/** Returns a string that identifies the group, for use as a map key. */
export function keyOf({ kind, id }: Subject): string {
  return `${kind} ${id}`;
}

/** The timers that a query covers: one tenant's (`Subjects`), or everyone's (`allTenants`). */
export interface Scope {
  /** Converts an ID in the log to the name that the response uses. */
  nameOf(id: string): string;
  /** The inverse of `nameOf`. */
  idOf(name: string): string;
  /** Visits each timer in time slices, passing its group if it shares one. Resolves to the milliseconds spent, excluding yields. */
  walk(context: Asked, visit: (timerIndex: number, shared: Subject | undefined) => void): Promise<number>;
  /** Runs `scan`, or reuses the result of a recent scan with the same `key`. */
  share<Result>(context: Asked, key: readonly unknown[], scan: () => Promise<Result>): Promise<Result>;
}

/**
 * The terminal UI's scope. IDs include their tenant, and nothing is grouped. Scans aren't shared: the terminal needs to see the effect of
 * a key press immediately, and paces its own polling.
 */
export function allTenants(signal: AbortSignal): Scope {
  return {
    nameOf: (id) => id,
    idOf: (name) => name,
    walk: (context, visit) => walkAll(context, (timerIndex) => visit(timerIndex, undefined), signal),
    share: (_context, _key, scan) => scan(),
  };
}

/** One tenant's timer groups. The keys of task and prefix groups are interned. */
export class Subjects implements Scope {
  readonly tenant: Tenant;
  /** The prefixes that form groups, sorted. */
  prefixes: readonly string[] = [];
  readonly #state: State;
  readonly #known: Prefixes;
  readonly #nameAt: number;
  readonly #byTask = new Map<string, Subject>();
  /** Each timer's classification from the first scan, so that later scans needn't read IDs. Encoded as `stamp * stampUnit + kind`. */
  readonly #found: Uint32Array;

  private constructor(state: State, tenant: Tenant) {
    this.tenant = tenant;
    this.#state = state;
    this.#known = new Prefixes(tenant);
    this.#found = new Uint32Array(state.timers.slotCount);
    this.#nameAt = (lookupId(tenant, "") as string).length;
  }

  /** Scans a tenant's timers to find its groups. */
  static of(asked: Asked, tenant: Tenant): Promise<Subjects> {
    const { data } = asked.engine;
    return walked(asked.engine, tenant, ["subjects"], async () => {
      const subjects = new Subjects(data, tenant);
      const known = subjects.#known;
      await walkAll(asked, (slot) => {
        const isOwn = known.read(data.timers.ids, slot);
        const kind = !isOwn
          ? Found.FOREIGN
          : taskOfJob(data, slot) !== undefined
            ? Found.JOB
            : Found.TIMER + known.count();
        subjects.#found[slot] = stampOf(data, slot) * stampUnit + kind;
      });
      const shared = known.all
        .filter(({ count, text }) => count >= sharedFrom || text === reservedPrefix)
        .sort((a, b) => b.count - a.count);
      for (const prefix of shared.slice(0, sharedMax)) prefix.subject = { kind: "prefix", id: prefix.text };
      subjects.prefixes = shared.flatMap(({ subject }) => subject?.id ?? []).sort();
      return subjects;
    });
  }

  nameOf(id: string): string {
    return id.slice(this.#nameAt);
  }

  idOf(name: string): string {
    // A name can't reach into another tenant, and no timer has the empty ID.
    return lookupId(this.tenant, name) ?? "";
  }

  share<Result>({ engine }: Asked, key: readonly unknown[], scan: () => Promise<Result>): Promise<Result> {
    return walked(engine, this.tenant, key, scan);
  }

  /** Visits each of the tenant's timers in time slices. `shared` is the timer's group, or undefined if it's listed individually. */
  walk(asked: Asked, visit: (slot: number, shared: Subject | undefined) => void): Promise<number> {
    const state = this.#state;
    return walkAll(asked, (slot) => {
      const kind = (this.#found[slot] ?? 0) - stampOf(state, slot) * stampUnit;
      if (kind === Found.TIMER) visit(slot, undefined);
      else if (kind > Found.TIMER && kind < stampUnit) visit(slot, this.#known.all[kind - Found.TIMER - 1]?.subject);
      else if (kind !== Found.FOREIGN && this.#known.read(state.timers.ids, slot))
        visit(slot, this.#shared(taskOfJob(state, slot)));
    });
  }

  /** Returns the key for a timer that's listed individually. */
  ofTimer(slot: number): Subject {
    return { kind: "timer", id: this.nameOf(this.#state.timers.idOf(slot) ?? "") };
  }

  ofSlot(slot: number): Subject {
    this.#known.read(this.#state.timers.ids, slot);
    return this.#shared(taskOfJob(this.#state, slot)) ?? this.ofTimer(slot);
  }

  ofRow(row: Pick<FinishedRun, "timerId" | "task" | "isOneShot">): Subject {
    const task = row.isOneShot ? row.task : undefined;
    if (task === undefined) this.#known.readText(row.timerId);
    return this.#shared(task) ?? { kind: "timer", id: this.nameOf(row.timerId) };
  }

  /** Returns the task's group, or without a task, the prefix group of the most recently read ID. */
  #shared(task: string | undefined): Prefix["subject"] {
    if (task === undefined) return this.#known.found()?.subject;
    let subject = this.#byTask.get(task);
    if (subject === undefined) {
      subject = { kind: "task", id: task };
      if (this.#byTask.size < tasksMax) this.#byTask.set(task, subject);
    }
    return subject;
  }
}

/** Visits every timer in time slices. See `walkTimers`. */
export function walkAll({ engine }: Asked, visit: (slot: number) => void, signal?: AbortSignal): Promise<number> {
  return walkTimers({ engine, realClock: systemClock() }, visit, signal);
}

/** Returns a number below 2^16 that changes when the index is reused for another timer. */
function stampOf({ timers }: State, slot: number): number {
  return timers.reference(slot) % 65_521;
}

/** Returns a job's task, or undefined for any other timer. */
function taskOfJob(state: State, slot: number): string | undefined {
  const definition = state.definitionOf(slot);
  return definition.target.kind === "task" && isOneShot(definition) ? definition.target.task : undefined;
}

const dead = outcomeCode("DEAD");

/** Whether the timer's latest run is dead and the timer hasn't been cancelled. This holds until another run finishes. */
export function isDead({ timers }: State, slot: number): boolean {
  return timers.lastOutcome.get(slot) === dead && timers.status.get(slot) !== Status.CANCELLED;
}

/** Whether the timer has an unfinished run or may still become due. */
export function isAlive({ timers }: State, slot: number): boolean {
  return !isDone(timers.status.get(slot)) || timers.liveRuns.get(slot) > 0;
}
