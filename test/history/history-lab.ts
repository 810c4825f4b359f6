/** Generates finished runs through `apply`, and tracks the history row expected for each. */

import { apply } from "../../src/core/apply/apply.ts";
import { encodeDefinition } from "../../src/core/model/items/definition-codec.ts";
import type { ItemDefinition } from "../../src/core/model/items/item-definition.ts";
import { Kind, type LogRecord } from "../../src/core/model/record.ts";
import type { FinishedRun, HistoryFilter, HistorySource } from "../../src/core/model/runs/history.ts";
import type { Run } from "../../src/core/model/runs/run.ts";
import { State } from "../../src/core/state/state.ts";
import { boom, definitionOf, onceOf, storedValue } from "../support/state-lab.ts";

/** Options for a generated job. */
export interface JobOptions {
  readonly task?: string;
  readonly tags?: readonly string[];
  readonly group?: string;
  readonly payload?: unknown;
  readonly isDead?: boolean;
  readonly definition?: Partial<ItemDefinition>;
}

/** The row fields that tests compare. */
export type ExpectedRow = Pick<FinishedRun, "seq" | "timerId" | "outcome" | "run" | "task" | "tags" | "finishedAtMs">;

/** A state and the history rows it has produced. */
export class HistoryLab {
  readonly state: State;
  /** Oldest first. */
  readonly rows: ExpectedRow[] = [];
  atMs = 1_800_000_000_000;
  readonly clock = { nowMs: (): number => this.atMs };

  constructor(state = new State()) {
    this.state = state;
  }

  /** Runs a job to completion and evicts it. */
  job(id: string, { task, tags = [], group, payload = null, isDead = false, definition }: JobOptions = {}): void {
    const target = task === undefined ? ({ kind: "callback" } as const) : ({ kind: "task", task } as const);
    this.#apply([
      Kind.TIMER_CREATED,
      id,
      encodeDefinition(onceOf({ target, ...definition })),
      this.atMs,
      this.atMs,
      storedValue(payload),
      tags,
    ]);
    const { items } = this.state;
    items.groups.set(items.indexOf(id) as number, group);
    const timer = this.#run(id, 0, { isDead, tags, ...(task !== undefined && { task }) });
    this.#apply([Kind.TIMERS_EVICTED, [timer]]);
  }

  /** Runs the next occurrence of an interval timer, creating the timer if needed. */
  tick(id: string, everyMs: number, options: Pick<JobOptions, "payload" | "isDead"> = {}): void {
    const { items } = this.state;
    if (items.indexOf(id) === undefined) {
      const definition = encodeDefinition(definitionOf({ schedule: { kind: "every", everyMs } }));
      this.#apply([Kind.TIMER_CREATED, id, definition, this.atMs, this.atMs, storedValue(options.payload)]);
    }
    this.#run(id, everyMs, options);
  }

  #run(timerId: string, everyMs: number, { task, tags = [], isDead }: JobOptions): number {
    const { items } = this.state;
    const itemIndex = items.indexOf(timerId) as number;
    const [timer, dueMs] = [items.reference(itemIndex), items.nextAtMs.get(itemIndex)];
    const run = this.#apply([Kind.RUN_DUE, timer, dueMs, everyMs && dueMs + everyMs, 0, task ? 2 : 1]) as Run;
    if (isDead) this.#apply([Kind.RUN_FAILED, run.id, run.token, 500, 0, 0, boom]);
    else this.#apply([Kind.RUN_SUCCEEDED, run.id, run.token, 500, 0, null, null]);
    const outcome = isDead ? "DEAD" : "SUCCEEDED";
    this.rows.push({
      seq: this.state.historyCount,
      timerId,
      outcome,
      run: run.id,
      task,
      tags,
      finishedAtMs: this.atMs,
    });
    return timer;
  }

  #apply(record: LogRecord): unknown {
    const [outcome] = apply(this.state, this.state.appliedIndex + 1, 0, [this.atMs, record]).outcomes;
    if (outcome?.kind === "rejected") throw new Error(outcome.reason);
    return outcome;
  }
}

/** Returns all matching rows, newest first. */
export async function readAll(
  history: Pick<HistorySource, "read">,
  filter: HistoryFilter = {},
): Promise<FinishedRun[]> {
  const all: FinishedRun[] = [];
  for await (const { rows } of history.read(filter)) all.push(...rows);
  return all;
}

/** Reduces rows to the fields that `HistoryLab` tracks, and reverses them to oldest first. */
export function toExpectedRows(rows: readonly ExpectedRow[]): ExpectedRow[] {
  const pick = ({ seq, timerId, outcome, run, task, tags, finishedAtMs }: ExpectedRow): ExpectedRow => {
    return { seq, timerId, outcome, run, task, tags, finishedAtMs };
  };
  return rows.map(pick).reverse();
}
