/** Steps can run in parallel, so while one branch makes a new call, another may be about to reach the last finished step. */

import { isStep } from "../../../core/model/runs/ledger.ts";
import type { Clock } from "../../../ports.ts";
import type { StoredPath } from "./stored-path.ts";

const branchWaitMs = 5_000;

export class BranchWait {
  readonly #path: StoredPath;
  readonly #clock: Clock;
  #ended: PromiseWithResolvers<void> | undefined;

  constructor(path: StoredPath, clock: Clock) {
    this.#path = path;
    this.#clock = clock;
  }

  /** Resolves once another branch has got there, or that seems unlikely. A wait runs alone, so no branch can be on its way to one. */
  async wait(): Promise<void> {
    const ahead = this.#path.ahead();
    if (ahead === undefined || !isStep(ahead)) return;

    if (this.#ended === undefined) {
      this.#ended = Promise.withResolvers<void>();
      const cancel = this.#clock.wakeAfter(branchWaitMs, () => this.end(), true);
      void this.#ended.promise.then(cancel);
    }
    await this.#ended.promise;
  }

  /** Call as the handler gets further along the path. */
  onAdvance(): void {
    if (this.#ended !== undefined && this.#path.ahead() === undefined) this.end();
  }

  /** Call as the attempt ends. */
  end(): void {
    this.#ended?.resolve();
  }
}
