import { encodeDefinition } from "../../../src/core/model/items/definition-codec.ts";
import type { ItemDefinition } from "../../../src/core/model/items/item-definition.ts";
import { JobIntent, Kind, type LogRecord } from "../../../src/core/model/record.ts";
import { idempotencyKeyOf, keyRunOf, type Run } from "../../../src/core/model/runs/run.ts";
import { encodeTrusted } from "../../../src/core/values/encoded-value.ts";
import { boom, onceOf, StateLab } from "../../support/state-lab.ts";

/** A state with one job, "a", that's already due unless `dueMs` says otherwise. */
export class JobLab extends StateLab {
  readonly timer: number;
  readonly #definition: ItemDefinition;

  constructor(dueMs = 9_000, overrides: Partial<ItemDefinition> = {}) {
    super();
    this.#definition = onceOf(overrides);
    this.timer = this.create("a", this.#definition, dueMs, "old");
  }

  /** Turns the pending due time into a run. */
  start(start: 0 | 1 = 1): Run {
    return this.due(this.timer, this.nextAtMs("a"), 0, start);
  }

  update(dueMs: number, intent: JobIntent): LogRecord {
    return [
      Kind.TIMER_UPDATED,
      this.timer,
      encodeDefinition(this.#definition),
      dueMs,
      dueMs,
      encodeTrusted("new"),
      intent,
    ];
  }

  /** Applies a coalescing request, and returns the job's due time. */
  merge(dueMs: number, { debounceMaxMs = 0, throttleMs = 0 } = {}): number {
    const request = [this.timer, encodeDefinition(this.#definition), dueMs, dueMs, encodeTrusted("merged")] as const;
    this.do([Kind.TIMER_UPDATED, ...request, JobIntent.COALESCE, [], "", "", debounceMaxMs, throttleMs]);
    return this.nextAtMs("a");
  }

  /** Makes the pending run depend on a new job, which is due at 9,000. Returns that job. */
  block(): number {
    const dependency = this.create("dependency", onceOf(), 9_000);
    this.do([Kind.TIMER_BLOCKED, "a", 0, ["dependency"]]);
    return dependency;
  }

  snooze(run: Run, untilMs: number): Run {
    return this.run([Kind.RUN_SNOOZED, run.id, run.token, untilMs]);
  }

  release(run: Run): Run {
    return this.run([Kind.RUN_RELEASED, run.id, run.token]);
  }

  saveCursors(run: Run, ...pages: number[]): void {
    for (const page of pages) this.do([Kind.RUN_LEDGER_SAVED, run.id, run.token, Buffer.of(page)]);
  }

  /** Ends the attempt, and starts the next one. */
  retryAfter(ending: "failure" | "crash", run: Run): void {
    if (ending === "crash") this.run([Kind.RUN_LOST, run.id, run.token, 5, 10_000, 0, boom, null, 1]);
    else this.run([Kind.RUN_FAILED, run.id, run.token, 5, 10_000, 0, boom]);
    this.run([Kind.RUN_STARTED, run.id, run.attempt + 1]);
  }

  /** Oldest first. */
  outcomes(): string[] {
    return this.history("a")
      .map(({ outcome }) => outcome)
      .reverse();
  }
}

export function keyOf(run: Run): string {
  return idempotencyKeyOf({ timerId: "a", keyRun: keyRunOf(run), scheduledAtMs: run.scheduledAtMs });
}
