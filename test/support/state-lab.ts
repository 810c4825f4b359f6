/**
 * A harness for state machine tests. Applies records as log entries at increasing indexes, and returns their outcomes.
 */

import * as assert from "uvu/assert";
import type { Applied, Outcome } from "../../src/core/apply/applied.ts";
import { apply } from "../../src/core/apply/apply.ts";
import { checkState } from "../../src/core/checks/invariants.ts";
import { maxFormat } from "../../src/core/model/format.ts";
import { defaultMisfire } from "../../src/core/model/items/definition.ts";
import { encodeDefinition } from "../../src/core/model/items/definition-codec.ts";
import type { ItemDefinition } from "../../src/core/model/items/item-definition.ts";
import { defaultRetry } from "../../src/core/model/items/retry.ts";
import { Kind, type LogRecord } from "../../src/core/model/record.ts";
import type { FinishedRun } from "../../src/core/model/runs/history.ts";
import type { LoggedDetails, LoggedError } from "../../src/core/model/runs/logged-error.ts";
import type { Run } from "../../src/core/model/runs/run.ts";
import { State, type StateLimits } from "../../src/core/state/state.ts";
import { type EncodedValue, encodeTrusted } from "../../src/core/values/encoded-value.ts";
import { RecentBlocks } from "../../src/history/recent-blocks.ts";
import type { KronErrorCode } from "../../src/primitives/errors.ts";
import { recentRows } from "./recent-rows.ts";

/** The error that failing test attempts record. */
export const boom: LoggedError = ["Error", "boom", null, null];

/** Returns `boom` with details attached. */
export function boomWith(details: LoggedDetails): LoggedError {
  return ["Error", "boom", null, null, details];
}

/** Encodes a record's payload or result. Null and undefined mean that there's none. */
export function storedValue(value: unknown): EncodedValue | null {
  return value === null || value === undefined ? null : encodeTrusted(value);
}

/** Returns a definition with default values, including a one-second interval. */
export function definitionOf(overrides: Partial<ItemDefinition> = {}): ItemDefinition {
  return {
    schedule: { kind: "every", everyMs: 1_000 },
    target: { kind: "callback" },
    overlap: "skip",
    retry: defaultRetry,
    // Golden files contain this definition.
    misfire: { ...defaultMisfire, withinMs: 86_400_000 },
    timeoutMs: 0,
    graceMs: 5_000,
    jitterMs: 0,
    jitterMode: "stable",
    concurrency: 0,
    ...overrides,
  };
}

/** Returns a cron definition. `apply` ignores the expression unless it's `@reboot`. */
export function cronOf(expression: string, overrides: Partial<ItemDefinition> = {}): ItemDefinition {
  const schedule = { kind: "cron", expression, timezone: "UTC", dst: "vixie", dayMatch: "or" } as const;
  return definitionOf({ schedule, ...overrides });
}

/** Returns a one-time timer's definition. */
export function onceOf(overrides: Partial<ItemDefinition> = {}): ItemDefinition {
  return definitionOf({ schedule: { kind: "at" }, ...overrides });
}

/** Returns a record that evicts the oldest finished timers beyond `maxEvictable`, or nothing if there are none. */
export function evictionRecords({ evictable, limits, items }: State): LogRecord[] {
  if (evictable.size <= limits.maxEvictable) return [];
  const oldest = [...evictable.keys()].slice(0, evictable.size - limits.maxEvictable);
  return [[Kind.TIMERS_EVICTED, oldest.map((itemIndex) => items.reference(itemIndex))]];
}

/** Creates a state whose log has already declared its format. */
export function createState(limits?: StateLimits): State {
  return Object.assign(new State(limits), { format: maxFormat });
}

/** A state that tests drive one record at a time. */
export class StateLab {
  readonly state: State;
  /** The next entry's timestamp. */
  atMs = 10_000;

  constructor(limits?: StateLimits) {
    this.state = createState(limits);
    RecentBlocks.of(this.state);
  }

  /**
   * Applies an entry and checks the invariants. Like an engine, it follows up by evicting the oldest timers beyond
   * `maxEvictable`.
   */
  entry(...records: LogRecord[]): Applied {
    const applied = apply(this.state, this.state.appliedIndex + 1, 0, [this.atMs, ...records]);
    for (const record of evictionRecords(this.state))
      apply(this.state, this.state.appliedIndex + 1, 0, [this.atMs, record]);
    assert.equal(checkState(this.state), []);
    return applied;
  }

  /** Applies one record. */
  do(record: LogRecord): Outcome {
    return this.entry(record).outcomes[0] as Outcome;
  }

  /** Applies a record that must create or update a run. */
  run(record: LogRecord): Run {
    const outcome = this.do(record);
    assert.is(outcome.kind, "run", JSON.stringify(outcome));
    return outcome as Run;
  }

  /** Applies a record that must be rejected with `code`, and returns the reason. */
  rejected(record: LogRecord, code: KronErrorCode): string {
    const outcome = this.do(record);
    if (outcome.kind !== "rejected") throw new Error(`Expected a rejection, got ${JSON.stringify(outcome)}`);
    assert.is(outcome.code, code);
    return outcome.reason;
  }

  /** Creates a timer and returns its reference. */
  create(id: string, definition: ItemDefinition, nextAtMs: number, payload: unknown = null): number {
    const outcome = this.do([Kind.TIMER_CREATED, id, encodeDefinition(definition), 0, nextAtMs, storedValue(payload)]);
    if (outcome.kind !== "item") throw new Error(`Expected a timer, got ${JSON.stringify(outcome)}`);
    return this.state.items.reference(outcome.itemIndex);
  }

  /** Returns an existing timer's index. */
  itemIndex(id: string): number {
    const itemIndex = this.state.items.indexOf(id);
    if (itemIndex === undefined) throw new Error(`Timer ${id} doesn't exist`);
    return itemIndex;
  }

  /** Returns an existing timer's reference. */
  reference(id: string): number {
    return this.state.items.reference(this.itemIndex(id));
  }

  nextAtMs(id: string): number {
    return this.state.items.nextAtMs.get(this.itemIndex(id));
  }

  status(id: string): number {
    return this.state.items.status.get(this.itemIndex(id));
  }

  /** A timer's history, newest first. */
  history(id: string): FinishedRun[] {
    return recentRows(this.state, { timerId: id });
  }

  /** Creates a run for a timer's next occurrence. */
  due(timer: number, scheduledAtMs: number, nextAtMs: number, start: 0 | 1 = 1): Run {
    return this.run([Kind.RUN_DUE, timer, scheduledAtMs, nextAtMs, 0, start]);
  }

  succeed(run: Run, nextAtMs = 0): Run {
    return this.run([Kind.RUN_SUCCEEDED, run.id, run.token, 500, nextAtMs, null, null]);
  }

  fail(run: Run, retryAtMs: number, nextAtMs = 0): Run {
    return this.run([Kind.RUN_FAILED, run.id, run.token, 500, retryAtMs, nextAtMs, boom]);
  }
}
