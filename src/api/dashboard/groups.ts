/** Decides under which `Subject` a timer or a run is counted, so that a million timers fit on a screen. */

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

/** From this many timers on, those with the same prefix are one subject. */
const sharedFrom = 20;
const sharedMax = 100;
const tasksMax = 10_000;

/** What is in a slot. The number of the prefix is added to `TIMER`. */
const Found = { FOREIGN: 1, JOB: 2, TIMER: 3 } as const;
const stampUnit = 2 ** 14;

/** The subject of all that finds no room. */
export const others: Subject = { kind: "others", id: "" };

/** A text that is equal for equal subjects. */
export function keyOf({ kind, id }: Subject): string {
  return `${kind} ${id}`;
}

/** The timers that a query covers: one tenant's (`Subjects`), or everyone's (`allTenants`). */
export interface Scope {
  /** Converts an ID in the log to the name that the response uses. */
  nameOf(id: string): string;
  /** The inverse of `nameOf`. */
  idOf(name: string): string;
  /** Visits each timer in time slices, with its subject if it shares one. Resolves to the milliseconds spent, excluding yields. */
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

/** The subjects of one tenant. A task or a prefix is the same object each time. */
export class Subjects implements Scope {
  readonly tenant: Tenant;
  /** The prefixes that many timers have, in order. */
  prefixes: readonly string[] = [];
  readonly #state: State;
  readonly #known: Prefixes;
  readonly #nameAt: number;
  readonly #byTask = new Map<string, Subject>();
  /** By slot, what the first walk has found, so that later ones need not read the ids: `stamp * stampUnit + kind`. */
  readonly #found: Uint32Array;

  private constructor(state: State, tenant: Tenant) {
    this.tenant = tenant;
    this.#state = state;
    this.#known = new Prefixes(tenant);
    this.#found = new Uint32Array(state.timers.slotCount);
    this.#nameAt = (lookupId(tenant, "") as string).length;
  }

  /** Finds the subjects of a tenant. */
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

  /** The name of a timer of this tenant, from its id in the log. */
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

  /** Calls `visit` for each timer of this tenant, in time slices. `shared` is its subject, unless the timer is a subject of its own. */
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

  /** The subject of a timer that shares none. */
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

  /** The subject of a task, or else of the id that was read last. */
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

/** Calls `visit` with the slot of each timer, as `walkTimers` does. */
export function walkAll({ engine }: Asked, visit: (slot: number) => void, signal?: AbortSignal): Promise<number> {
  return walkTimers({ engine, realClock: systemClock() }, visit, signal);
}

/** A number below 2^16 that differs when another timer has got the slot. */
function stampOf({ timers }: State, slot: number): number {
  return timers.reference(slot) % 65_521;
}

/** The task of a job; undefined for other timers. */
function taskOfJob(state: State, slot: number): string | undefined {
  const definition = state.definitionOf(slot);
  return definition.target.kind === "task" && isOneShot(definition) ? definition.target.task : undefined;
}

const dead = outcomeCode("DEAD");

/** Whether the latest run of a timer is dead, and nobody has cancelled the timer. It stays so until another run has ended. */
export function isDead({ timers }: State, slot: number): boolean {
  return timers.lastOutcome.get(slot) === dead && timers.status.get(slot) !== Status.CANCELLED;
}

/** Whether a timer has a run, or may get one by itself. */
export function isAlive({ timers }: State, slot: number): boolean {
  return !isDone(timers.status.get(slot)) || timers.liveRuns.get(slot) > 0;
}
