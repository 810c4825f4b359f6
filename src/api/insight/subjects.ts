/** Decides under which `Subject` a timer or a run is counted, so that a million timers fit on a screen. */

import type { FinishedRun } from "../../core/history.ts";
import { type Tenant, tenantOf, tenantSeparator } from "../../core/ids.ts";
import { isDone, outcomeCode, Status } from "../../core/outcome.ts";
import { isOneShot } from "../../core/recurrence.ts";
import type { State } from "../../core/state/state.ts";
import { systemClock } from "../../system/system.ts";
import { type Asked, walkTimers } from "../reads.ts";
import type { Subject } from "./answers.ts";
import { countIn, walked } from "./sums.ts";

/** From this many timers on, those with the same prefix are one subject. */
const sharedFrom = 20;
const prefixesMax = 10_000;
const sharedMax = 100;
/** A prefix ends with the first colon or slash. Without one, it is the words before a number: `report-` of `report-17`. */
const prefixPattern = /^[^:/]+[:/]|^\D+[-_.#](?=\d)/;

/** The subject of all that finds no room. */
export const others: Subject = { kind: "others", id: "" };

/** A text that is equal for equal subjects. */
export function keyOf({ kind, id }: Subject): string {
  return `${kind} ${id}`;
}

/** The subjects of one tenant. */
export class Subjects {
  readonly tenant: Tenant;
  /** The prefixes that many timers have, in order. */
  readonly prefixes: readonly string[];
  readonly #byPrefix: ReadonlyMap<string, Subject>;
  readonly #byTask = new Map<string, Subject>();
  /** Neighbours mostly have the same prefix. */
  #last: Subject | undefined;

  constructor(tenant: Tenant, prefixes: readonly string[]) {
    this.tenant = tenant;
    this.prefixes = prefixes;
    this.#byPrefix = new Map(prefixes.map((id) => [id, { kind: "prefix", id }]));
  }

  /** The name of a timer of this tenant, from its id in the log. */
  nameOf(id: string): string {
    return this.tenant === null ? id : id.slice(this.tenant.length + tenantSeparator.length);
  }

  /** The subject of a timer. A task or a prefix is the same object each time. */
  ofSlot(state: State, slot: number): Subject {
    const task = taskOfJob(state, slot);
    return task === undefined ? this.#ofName(this.nameOf(state.timers.idOf(slot) ?? "")) : this.#ofTask(task);
  }

  ofRow(row: Pick<FinishedRun, "timerId" | "task" | "isOneShot">): Subject {
    const task = row.isOneShot ? row.task : undefined;
    return task === undefined ? this.#ofName(this.nameOf(row.timerId)) : this.#ofTask(task);
  }

  #ofTask(id: string): Subject {
    const subject = this.#byTask.get(id) ?? { kind: "task", id };
    if (this.#byTask.size < prefixesMax) this.#byTask.set(id, subject);
    return subject;
  }

  #ofName(name: string): Subject {
    if (this.#last === undefined || !hasPrefix(name, this.#last.id)) {
      this.#last = this.prefixes.length === 0 ? undefined : this.#byPrefix.get(prefixOf(name));
    }
    return this.#last ?? { kind: "timer", id: name };
  }
}

/** Finds the subjects of a tenant. */
export function subjectsOf(asked: Asked, tenant: Tenant): Promise<Subjects> {
  const { data } = asked.engine;
  return walked(asked.engine, ["subjects", tenant], async () => {
    const none = new Subjects(tenant, []);
    const counts = new Map<string, number>();
    let prefix = "";
    await walkTenant(asked, undefined, (slot) => {
      if (taskOfJob(data, slot) !== undefined) return;
      const id = data.timers.idOf(slot) ?? "";
      if (tenantOf(id) !== tenant) return;
      const name = none.nameOf(id);
      if (!hasPrefix(name, prefix)) prefix = prefixOf(name);
      if (prefix !== "" && (counts.size < prefixesMax || counts.has(prefix))) countIn(counts, prefix);
    });
    const shared = [...counts].filter(([, count]) => count >= sharedFrom).sort(([, a], [, b]) => b - a);
    return new Subjects(
      tenant,
      shared
        .slice(0, sharedMax)
        .map(([id]) => id)
        .sort(),
    );
  });
}

function prefixOf(name: string): string {
  return prefixPattern.exec(name)?.[0] ?? "";
}

/** A quick check that `prefixOf` would give `prefix`. It may say no wrongly. */
function hasPrefix(name: string, prefix: string): boolean {
  return prefix.endsWith(":") && name.startsWith(prefix);
}

/** Calls `visit` with the slot of each timer of a tenant, in time slices; with undefined, of all tenants. */
export async function walkTenant(
  { engine }: Asked,
  tenant: Tenant | undefined,
  visit: (slot: number) => void,
): Promise<void> {
  const { timers } = engine.data;
  await walkTimers({ engine, realClock: systemClock() }, (slot) => {
    if (tenant === undefined || timers.tenantOf(slot) === tenant) visit(slot);
  });
}

/** The task of a job; undefined for other timers. */
export function taskOfJob(state: State, slot: number): string | undefined {
  const definition = state.definitionOf(slot);
  return definition.target.kind === "task" && isOneShot(definition) ? definition.target.task : undefined;
}

const dead = outcomeCode("DEAD");

/** Whether the latest run of a timer is dead, and nobody has cancelled the timer. It stays so until another run has ended. */
export function isFailed({ timers }: State, slot: number): boolean {
  return timers.lastOutcome.get(slot) === dead && timers.status.get(slot) !== Status.CANCELLED;
}

/** Whether a timer has a run, or may get one by itself. */
export function isAlive({ timers }: State, slot: number): boolean {
  return !isDone(timers.status.get(slot)) || timers.liveRuns.get(slot) > 0;
}
