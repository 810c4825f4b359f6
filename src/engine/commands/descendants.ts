/**
 * Removes a job's descendants along with it. Each job is cancelled before its children are, so that no parent wakes up
 * to find them gone, and is removed after them, so that a crash leaves none that the same call couldn't find again.
 */

import { splitScopedId, timerIdOfJob } from "../../core/model/ids.ts";
import { quote } from "../../primitives/describe.ts";
import { KronError } from "../../primitives/errors.ts";
import type { Engine } from "../engine.ts";
import { maxConflictRetries } from "./item-locks.ts";

/** Planning and applying a batch blocks the event loop, so it has to be small. */
const maxBatchSize = 200;

interface RemoveOptions {
  readonly isDryRun?: boolean;
  /** Says why a descendant has to stay, such as "is dead", or returns undefined. */
  readonly reasonToKeep?: (id: string) => string | undefined;
}

export class Descendants {
  readonly #engine: Engine;
  readonly #removeJobs: (ids: readonly string[]) => Promise<unknown>;

  /** `removeJobs` has to call `remove` between cancelling a job and removing it. */
  constructor(engine: Engine, removeJobs: (ids: readonly string[]) => Promise<unknown>) {
    this.#engine = engine;
    this.#removeJobs = removeJobs;
  }

  /**
   * Removes a finished job's descendants. For an unfinished one, or with `isDryRun`, it only checks that they could be
   * removed. Resolves to their IDs, or returns undefined if it's obvious that there are none. Rejects with
   * `KRON_TIMER_STATE` if one is running, or has to stay.
   */
  remove(id: string, options: RemoveOptions = {}): Promise<readonly string[]> | undefined {
    return this.#engine.childFinder.mayHaveChildren(id) ? this.#remove(id, options) : undefined;
  }

  async #remove(id: string, { isDryRun = false, reasonToKeep }: RemoveOptions): Promise<readonly string[]> {
    const { childFinder, dispatcher } = this.#engine;
    // The set grows as we go.
    const tree = new Set([id]);
    for (const parentId of tree) for (const childId of await childFinder.childrenOf(parentId)) tree.add(childId);

    const descendants = [...tree].slice(1);
    if (descendants.length === 0) return descendants;

    // A prefetched job would count as running.
    await dispatcher.prefetch.whileDisabled(async () => {
      this.#rejectRunning(id, descendants);
      for (const descendant of descendants) {
        const reason = reasonToKeep?.(descendant);
        if (reason === undefined) continue;

        const message = `Cannot remove ${nameOf(id)}: its descendant ${nameOf(descendant)} ${reason}. To remove them both, select it by ID alone`;
        throw new KronError("KRON_TIMER_STATE", message);
      }

      if (!isDryRun && this.#isFinished(id)) await this.#removeChildren(id);
    });
    return descendants;
  }

  async #removeChildren(id: string): Promise<void> {
    for (let tries = 0; tries < maxConflictRetries; tries++) {
      // A removal can lose a race with an eviction, or with the cancellation of an abandoned child.
      const children = await this.#engine.childFinder.childrenOf(id);
      if (children.length === 0) return;
      this.#rejectRunning(id, children);

      for (let from = 0; from < children.length; from += maxBatchSize) {
        const batch = children.slice(from, from + maxBatchSize);
        await this.#removeBatch(batch);
        await this.#engine.waitForStorage();
      }
    }
    throw new KronError("KRON_TIMER_STATE", `Cannot remove ${nameOf(id)}: its descendants keep changing`, { hint });
  }

  async #removeBatch(ids: readonly string[]): Promise<void> {
    const finished = new Set(ids.filter((id) => this.#isFinished(id)));
    await Promise.all(Array.from(finished, (id) => this.#removeChildren(id)));

    // One that has finished in the meantime still has its children, so it waits for the next round.
    await this.#removeJobs(ids.filter((id) => finished.has(id) === this.#isFinished(id)));
  }

  #rejectRunning(id: string, descendants: readonly string[]): void {
    const { state, stopper } = this.#engine;
    const runningId = descendants.find((descendant) => {
      const itemIndex = state.items.indexOf(descendant);
      const runs = itemIndex === undefined ? [] : state.runs.ofItem(itemIndex);
      return runs.some((run) => run.state === "running" && !stopper.isOverdue(run));
    });
    if (runningId === undefined) return;

    const message = `Cannot remove ${nameOf(id)}: its descendant ${nameOf(runningId)} is running`;
    throw new KronError("KRON_TIMER_STATE", message, { hint });
  }

  #isFinished(id: string): boolean {
    const { state } = this.#engine;
    const timerId = timerIdOfJob(id);
    const itemIndex = state.items.indexOf(timerId ?? id);
    if (itemIndex === undefined) return true;
    if (timerId === undefined) return state.evictable.has(itemIndex);
    return state.runs.ofItem(itemIndex).every((run) => state.jobIdOf(run) !== id);
  }
}

const hint = "Cancel it, and remove it once its descendants have stopped";

function nameOf(id: string): string {
  return quote(splitScopedId(id).name);
}
