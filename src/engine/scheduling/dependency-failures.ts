/**
 * Records the deaths of jobs whose dependencies have failed. One batch is in flight at a time, so a long chain can't
 * stall the process.
 */

import { canFail } from "../../core/apply/apply-dependencies.ts";
import { Kind } from "../../core/model/record.ts";
import type { Dependent } from "../../core/state/timers/dependency-table.ts";
import type { TaskDefaults } from "../commands/task-defaults.ts";
import type { LogWriter } from "../log-writer.ts";
import { payloadRetryMs } from "./payload-gate.ts";

const maxBatchSize = 256;
/** The limit on what a batch copies to the history. */
const maxBatchBytes = 4 << 20;

/** Works through `DependencyTable.failing`. */
export class DependencyFailures {
  /** The monotonic time at which to try an unreadable payload again, or Infinity. */
  retryAtMs = Number.POSITIVE_INFINITY;
  readonly #logWriter: LogWriter;
  readonly #defaults: TaskDefaults;
  #inFlightCount = 0;

  constructor(logWriter: LogWriter, defaults: TaskDefaults) {
    this.#logWriter = logWriter;
    this.#defaults = defaults;
  }

  /** Proposes the next batch, if there is one. Leader only. */
  pump(monotonicMs: number): void {
    if (Number.isFinite(this.retryAtMs) && monotonicMs < this.retryAtMs) return;
    this.retryAtMs = Number.POSITIVE_INFINITY;

    const { state, isWritable } = this.#logWriter;
    if (state.dependencies.failing.size === 0 || this.#inFlightCount > 0 || !isWritable) return;

    const settle = (): void => {
      this.#inFlightCount -= 1;
    };
    for (const { timerIndex } of this.#nextBatch(monotonicMs)) {
      this.#inFlightCount += 1;
      this.#defaults.proposeOnDead(timerIndex, this.#logWriter);
      this.#logWriter.propose([Kind.RUN_DEPENDENCY_FAILED, state.timers.reference(timerIndex)], settle);
    }
  }

  /** Includes the jobs that the batch itself will cause to fail. A chain would otherwise take one commit per link. */
  #nextBatch(monotonicMs: number): ReadonlySet<Dependent> {
    const { state } = this.#logWriter;
    const batch = new Set<Dependent>();
    let bytes = 0;
    let unreadableCount = 0;

    const add = (dependents: Iterable<Dependent>): void => {
      for (const dependent of dependents) {
        if (batch.size + unreadableCount === maxBatchSize || bytes >= maxBatchBytes) return;
        if (batch.has(dependent) || !canFail(state, dependent)) continue;
        if (!state.timers.payloads.large.isReadable(dependent.timerIndex)) {
          unreadableCount += 1;
          continue;
        }

        batch.add(dependent);
        bytes += state.historyBytesOf(dependent.timerIndex);
      }
    };

    add(state.dependencies.failing);
    for (const { timerIndex } of batch) add(state.dependencies.dependentsOf(state.timers.ids.read(timerIndex)).keys());
    if (batch.size === 0 && unreadableCount > 0) this.retryAtMs = monotonicMs + payloadRetryMs;
    return batch;
  }
}
