/** Makes sure that a node leads before it answers a change, on the socket and over HTTP. */

import { isKronError, type KronError, type KronErrorCode } from "../../primitives/errors.ts";
import type { ServedRuntime } from "./served-runtime.ts";

/** How long a read waits for a leader. An election takes less. */
const readMs = 5_000;

/** The answers of `runtime`. A runtime without a cluster always shows everything that it has acknowledged. */
export function leaderAnswers({ engine, cluster }: ServedRuntime): LeaderAnswers {
  return new LeaderAnswers({
    whyNotHere: () => (cluster?.() !== undefined && engine.state === "following" ? engine.whyNoChange() : undefined),
    caughtUp: () => cluster?.()?.catchUp(readMs) ?? Promise.resolve(),
  });
}

/**
 * Answers that only the leader of a cluster can give. A majority confirms each write. An answer without a write comes from the state of this
 * node alone, so the node first confirms that it still leads: if it was cut off, there may be a new leader.
 */
export class LeaderAnswers {
  readonly #leadership: Leadership;

  constructor(leadership: Leadership) {
    this.#leadership = leadership;
  }

  /** As `Leadership.caughtUp`. */
  caughtUp(): Promise<void> {
    return this.#leadership.caughtUp();
  }

  /** Makes a change on the leader. `isWritten` says whether the log has confirmed the result. Rejects with `KRON_NOT_LEADER`. */
  async of<Result>(change: () => Promise<Result>, isWritten: (result: Result) => boolean = isChange): Promise<Result> {
    this.#requireLead();
    let result: Result;
    try {
      result = await change();
    } catch (error) {
      if (isKronError(error) && judgedByState.includes(error.code)) await this.#confirmLead();
      throw error;
    }
    if (!isWritten(result)) await this.#confirmLead();
    return result;
  }

  async #confirmLead(): Promise<void> {
    try {
      await this.#leadership.caughtUp();
    } finally {
      // Also if no node could be reached: by then this one no longer leads, and the others may have a new leader.
      this.#requireLead();
    }
  }

  #requireLead(): void {
    const error = this.#leadership.whyNotHere();
    if (error !== undefined) throw error;
  }
}

/** How to find out whether this node leads. */
interface Leadership {
  /** Why this node accepts no changes although another may; undefined if it leads or is alone. */
  readonly whyNotHere: () => KronError | undefined;
  /** Resolves when a majority has confirmed that this node has the newest state. */
  readonly caughtUp: () => Promise<void>;
}

/** Errors after which nothing was changed, so the caller may ask another node. */
const judgedByState: readonly KronErrorCode[] = [
  ...(["KRON_TIMER_NOT_FOUND", "KRON_TIMER_STATE", "KRON_TIMERS_FULL", "KRON_CONFLICT"] as const),
  ...(["KRON_RUN_NOT_FOUND", "KRON_QUEUE_FULL", "KRON_WORKERS_FULL"] as const),
];

/** Whether the result of an operation, or each one of a list, was written to the log. A change without effect is not. */
function isChange(result: unknown): boolean {
  if (Array.isArray(result)) return result.every(isChange);
  const { changed, action, changedCount, isDryRun } = (result ?? {}) as Readonly<Record<string, unknown>>;
  return changed !== false && action !== "unchanged" && changedCount !== 0 && isDryRun !== true;
}
