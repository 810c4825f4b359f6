/**
 * Keeps a replay from repeating log lines and progress.
 *
 * Output is held wherever the ledger shows that an earlier attempt ran the same code. A stored result confirms that,
 * and drops it. Anything new means that the code may have changed, so it's written. When in doubt, a line is repeated
 * rather than lost.
 */

import type { LedgerEntry } from "../../core/model/runs/ledger.ts";
import { seenBy } from "../../core/model/runs/restart.ts";

/** Output beyond this is written, in case the handler never comes to a stored call. */
const maxHeldWrites = 1_000;

export class ReplayedOutput {
  readonly #lastPosition: number;
  /** An earlier attempt is known to have run the code that follows every entry before this position. */
  #knownUntil: number;
  #isHolding: boolean;
  #held: (() => void)[] = [];

  constructor(path: readonly LedgerEntry[]) {
    this.#lastPosition = path.length - 1;
    this.#knownUntil = -1;
    for (let at = path.length - 1; at > this.#knownUntil; at--)
      this.#knownUntil = Math.max(this.#knownUntil, Math.min(at, seenBy(path[at] as LedgerEntry)));
    this.#isHolding = path.length > 0;
  }

  add(write: () => void): void {
    if (!this.#isHolding) write();
    else if (this.#held.push(write) > maxHeldWrites) this.#flush();
  }

  onStoredCall(position: number): void {
    this.#held = [];
    if (position === this.#lastPosition) this.#knownUntil = -1;
    this.#isHolding = position < this.#knownUntil;
  }

  onNewCall(): void {
    this.#isHolding = false;
    this.#flush();
  }

  /** Call once nothing more will be replayed. */
  end(): void {
    this.#knownUntil = -1;
    this.onNewCall();
  }

  #flush(): void {
    for (const write of this.#held.splice(0)) write();
  }
}
