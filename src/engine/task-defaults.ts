/**
 * The options of tasks. A timer or job without an option of its own uses that of its task at the start of each attempt. The option is then
 * written to the definition of the timer, so that it also decides what follows the attempt, even after a restart.
 */

import { definitionKey, type TimerDefinition } from "../core/definition.ts";
import type { RawOptions } from "../core/options/option-reader.ts";
import { withTaskOptions } from "../core/options/options.ts";
import type { Recurrences } from "./recurrences.ts";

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
  readonly #recurrences: Recurrences;
  readonly #byTask = new Map<string, Defaults>();

  constructor(recurrences: Recurrences) {
    this.#recurrences = recurrences;
  }

  /** Sets the options of a task, which were checked. If several processes have the task, the last one counts. */
  set(task: string, options: RawOptions): void {
    this.#byTask.set(task, { options, made: new Map() });
  }

  /** Completes `asked` with the options of its task; returns `asked` itself if nothing is missing. */
  fill(asked: KeyedDefinition): KeyedDefinition {
    const { definition, key } = asked;
    const { target } = definition;
    if (target.kind !== "task") return asked;
    // A notification gathers in its payload, which the record of new options would set back.
    const defaults = definition.notification === undefined ? this.#byTask.get(target.task) : undefined;
    if (defaults === undefined) return asked;
    const cached = defaults.made.get(key);
    if (cached !== undefined) return cached;
    const filled = withTaskOptions(definition, defaults.options, (schedule) =>
      this.#recurrences.compile(target.task, schedule),
    );
    const made = { definition: filled, key: definitionKey(filled) };
    if (defaults.made.size >= madeMax) defaults.made.clear();
    defaults.made.set(key, made);
    return made;
  }
}
