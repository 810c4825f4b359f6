import { UnstoredNotifier, type UnstoredNotifierDeps } from "../engine/alerts/unstored-notifier.ts";

/** Sends `quorum-lost` notifications. Nothing can be stored without a quorum, so each node that's still running sends its own. */
export class QuorumNotifier {
  readonly #notifier: UnstoredNotifier;

  constructor(deps: UnstoredNotifierDeps) {
    this.#notifier = new UnstoredNotifier("quorum-lost", deps);
  }

  /** Call periodically. `lostAtMs` is when `node` lost its quorum, or undefined if it has one. */
  update(node: string, lostAtMs: number | undefined): void {
    this.#notifier.update({ timerId: node, isNode: true }, lostAtMs);
  }
}
