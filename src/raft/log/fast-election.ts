/**
 * Starts an election as soon as nothing is listening at the leader's address, rather than after an election timeout.
 *
 * A false alarm is harmless: the leader's next message ends the attempt, and nodes that still hear from it won't vote
 * against it.
 */

import type { CancelWait, Clock } from "../../ports.ts";
import type { RawNode } from "../core/raw-node.ts";

const maxCampaigns = 3;

interface FastElectionDeps {
  readonly raw: RawNode;
  readonly clock: Clock;
  readonly random: () => number;
  readonly heartbeatMs: number;
  readonly processReady: () => void;
  /** Whether a vote may still be on its way to disk. */
  readonly isVoting: () => boolean;
}

/** Runs on a follower. */
export class FastElection {
  readonly #deps: FastElectionDeps;
  #cancelCampaign: CancelWait | undefined;

  constructor(deps: FastElectionDeps) {
    this.#deps = deps;
  }

  /** Call when a node's process has exited. Does nothing unless we were following that node. */
  onNodeGone(id: number): void {
    const { raw, processReady } = this.#deps;
    const { lead, state } = raw.status();
    if (lead !== id || state !== "follower") return;

    raw.forgetLeader();
    processReady();
    this.#scheduleCampaign(0);
  }

  stop(): void {
    this.#cancelCampaign?.();
  }

  /**
   * The delay gives the other nodes time to notice too, since they won't vote until they have. It's randomized to avoid
   * a split vote, and doubles with each retry.
   */
  #scheduleCampaign(retries: number): void {
    const { raw, clock, random, heartbeatMs, processReady, isVoting } = this.#deps;
    const delayMs = Math.round(heartbeatMs * (0.5 + 2 * random()) * 2 ** retries);

    this.#cancelCampaign?.();
    this.#cancelCampaign = clock.wakeAfter(delayMs, () => {
      if (raw.status().lead !== 0) return;
      if (isVoting()) {
        this.#scheduleCampaign(retries);
        return;
      }

      raw.campaign();
      processReady();
      if (retries + 1 < maxCampaigns) this.#scheduleCampaign(retries + 1);
    });
  }
}
