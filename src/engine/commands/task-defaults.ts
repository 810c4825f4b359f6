/**
 * The options of tasks. A timer or job without an option of its own uses that of its task at the start of each attempt. The option is then
 * written to the definition of the timer, so that it also decides what follows the attempt, even after a restart.
 * Of the tasks of workers only the tags count. They are in the log, so the next leader has them too.
 */

import type { CronSpec, TimerDefinition } from "../../core/model/definition.ts";
import { definitionKey } from "../../core/model/definition-codec.ts";
import { type Tenant, tenantOf } from "../../core/model/ids.ts";
import type { RawOptions } from "../../core/options/option-parser.ts";
import { withTaskOptions } from "../../core/options/options.ts";
import type { State } from "../../core/state/state.ts";
import type { Worker } from "../../core/state/worker-table.ts";
import type { Recurrences } from "../scheduling/recurrences.ts";

/** A definition with its `definitionKey`. */
export interface KeyedDefinition {
  readonly definition: TimerDefinition;
  readonly key: string;
}

interface Defaults {
  readonly options: RawOptions;
  /** Completed definitions, by the keys of the original ones. */
  readonly made: Map<string, KeyedDefinition>;
}

const madeMax = 1_000;

/** Options by task. */
export class TaskDefaults {
  readonly #state: State;
  readonly #recurrences: Recurrences;
  readonly #byTask = new Map<string, Defaults>();
  /** Definitions with the tags of workers, by tenant and the key of the original one. */
  readonly #tagged = new Map<string, KeyedDefinition>();
  /** The last result of `of` while there were no workers, and the number of the original. Neighbouring jobs mostly have the same. */
  #latest: { readonly number: number; readonly filled: KeyedDefinition } | undefined;

  constructor(state: State, recurrences: Recurrences) {
    this.#state = state;
    this.#recurrences = recurrences;
  }

  /** Sets the options of a task, which were checked. If several processes have the task, the last one counts. */
  set(task: string, options: RawOptions): void {
    this.#byTask.set(task, { options, made: new Map() });
    this.#latest = undefined;
  }

  /** Call it when a worker has registered or is lost. */
  noteWorker(): void {
    this.#tagged.clear();
  }

  /** The definition of the timer in a slot with the current options of its task. */
  of(slot: number): KeyedDefinition {
    const { timers, definitions, workers } = this.#state;
    const number = timers.definition.get(slot);
    if (workers.size === 0 && this.#latest?.number === number) return this.#latest.filled;
    const asked = { definition: definitions.get(number), key: definitions.keyOf(number) };
    const filled = this.fill(asked, timers.tenantOf(slot));
    if (workers.size === 0) this.#latest = { number, filled: filled.key === asked.key ? asked : filled };
    return filled;
  }

  /** Completes the definition of a timer of `tenant` with the options of its task; returns `asked` itself if nothing is missing. */
  fill(asked: KeyedDefinition, tenant: Tenant): KeyedDefinition {
    const { target, notification } = asked.definition;
    // A notification gathers in its payload, which the record of new options would set back.
    if (target.kind !== "task" || notification !== undefined) return asked;
    const defaults = this.#byTask.get(target.task);
    const filled = defaults === undefined ? asked : this.#withOptions(asked, target.task, defaults);
    if (this.#state.workers.size === 0 || defaults?.options.tags !== undefined) return filled;
    const key = tenant === null ? filled.key : `${tenant} ${filled.key}`;
    return this.#tagged.get(key) ?? remember(this.#tagged, key, this.#withTags(filled.definition, target.task, tenant));
  }

  #withOptions({ definition, key }: KeyedDefinition, task: string, { options, made }: Defaults): KeyedDefinition {
    const cached = made.get(key);
    if (cached !== undefined) return cached;
    const compile = (schedule: CronSpec) => this.#recurrences.compile(task, schedule);
    return remember(made, key, withTaskOptions(definition, options, compile));
  }

  /**
   * The newest worker with the task counts. If all are lost, the one that was lost last counts. A worker of a tenant gives no tags to the
   * timers of others.
   */
  #withTags(definition: TimerDefinition, task: string, tenant: Tenant): TimerDefinition {
    let newest: Worker | undefined;
    for (const worker of this.#state.workers.values()) {
      const isFor = worker.tasks.includes(task) && (tenantOf(worker.id) ?? tenant) === tenant;
      if (isFor && (!worker.isLost || newest?.isLost !== false)) newest = worker;
    }
    if (newest === undefined) return definition;
    const [, ...tags] = newest.tags?.find(([name]) => name === task) ?? [task];
    return { ...definition, target: { kind: "task", task, ...(tags.length > 0 && { tags: Object.freeze(tags) }) } };
  }
}

function remember(made: Map<string, KeyedDefinition>, key: string, definition: TimerDefinition): KeyedDefinition {
  const keyed = { definition, key: definitionKey(definition) };
  if (made.size >= madeMax) made.clear();
  made.set(key, keyed);
  return keyed;
}
