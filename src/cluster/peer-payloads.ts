/**
 * A node with a damaged payload normally fetches the whole state again, but it can't always (see `markForRepair`), and
 * the leader's copy may be no better. So before a leader fails a job or offers a snapshot, it asks the other nodes for
 * what it has lost. A payload is only gone once every one of them has said so.
 */

import type { Run } from "../core/model/runs/run.ts";
import type { State } from "../core/state/state.ts";
import { type EncodedValue, isLostValue } from "../core/values/encoded-value.ts";
import type { NodeView } from "../core/views/cluster-view.ts";
import type { ClusterControl } from "../engine/cluster-control.ts";
import { crc32 } from "../journal/format/frame.ts";
import { KronError } from "../primitives/errors.ts";

/** An item's ID, or the ID of a run with its own payload. That may be a copy of the item's (see `pinPayload`). */
export type PayloadOwner = string | number;

/** Why a node didn't provide a payload. One that was `behind` may still get it from the log. */
type Answer = "lacks it" | "behind";

/** A payload that this node has lost. */
interface Loss {
  /** Tells it from any later loss of the same owner's. */
  readonly key: string;
  isCopy(payload: Uint8Array): boolean;
  replace(payload: Uint8Array): void;
}

/** Replaces this node's lost payloads with the other nodes' copies. */
export class PeerPayloads {
  /** How many it has replaced. That isn't in the log, so the newest snapshot may not reflect it. */
  recoveredCount = 0;
  readonly #state: State;
  readonly #cluster: () => ClusterControl;
  /** The answers so far, by the loss's key and then by node ID. */
  readonly #answers = new Map<string, Map<number, Answer>>();

  constructor(state: State, cluster: () => ClusterControl) {
    this.#state = state;
    this.#cluster = cluster;
  }

  /** Starts answering the other nodes, and makes jobs with lost payloads wait for their answers. */
  start(): void {
    const state = this.#state;
    const { items, runs } = state;

    this.#cluster().handleRequests("payload", async (owner) => [state.appliedIndex, this.#payloadOf(owner) ?? null]);
    items.payloads.large.recover = (itemIndex) => this.#recover(items.ids.read(itemIndex));
    runs.recoverPayload = (run) => this.#recover(run.id);
  }

  /** Recovers those of these payloads that a reachable node has. It asks no node twice. */
  async recoverAvailable(owners: readonly PayloadOwner[]): Promise<void> {
    for (const owner of owners) if (this.#hasAnyoneToAsk(owner)) await this.#ask(owner);
  }

  #payloadOf(owner: unknown): Uint8Array | null | undefined {
    const { items, runs } = this.#state;
    if (typeof owner === "number") return runs.get(owner)?.payload;

    const itemIndex = items.indexOf(String(owner));
    return itemIndex === undefined ? undefined : items.payloads.large.get(itemIndex);
  }

  #recover(owner: PayloadOwner): Promise<void> | undefined {
    return this.#isGone(owner) ? undefined : this.#recoverOrConfirm(owner);
  }

  async #recoverOrConfirm(owner: PayloadOwner): Promise<void> {
    await this.#ask(owner);
    if (!this.#isGone(owner))
      throw new KronError("KRON_PAYLOAD_UNREADABLE", "This node's copy is damaged, and another node has yet to answer");
  }

  /** Whether no node can provide the payload, or there's no longer any need to. */
  #isGone(owner: PayloadOwner): boolean {
    const loss = this.#lossOf(owner);
    return loss === undefined || this.#peers().every(({ id }) => this.#answersFor(loss).get(id) === "lacks it");
  }

  #hasAnyoneToAsk(owner: PayloadOwner): boolean {
    const loss = this.#lossOf(owner);
    const canAnswer = ({ isUp, health }: NodeView): boolean => isUp && health !== "unresponsive";
    return loss !== undefined && this.#peers().some((peer) => canAnswer(peer) && !this.#answersFor(loss).has(peer.id));
  }

  #peers(): NodeView[] {
    const { nodes, nodeId } = this.#cluster().view();
    return nodes.filter(({ id }) => id !== nodeId);
  }

  #answersFor({ key }: Loss): Map<number, Answer> {
    const answers = this.#answers.get(key) ?? new Map<number, Answer>();
    this.#answers.set(key, answers);
    return answers;
  }

  async #ask(owner: PayloadOwner): Promise<void> {
    const { appliedIndex } = this.#state;
    const key = this.#lossOf(owner)?.key;
    const responses = await this.#cluster().broadcast("payload", owner);

    // The payload may have been replaced or removed in the meantime.
    const loss = this.#lossOf(owner);
    if (loss === undefined || loss.key !== key) return;

    for (const [id, response] of responses) {
      const [peerIndex, payload]: unknown[] = Array.isArray(response) ? response : [];
      if (payload instanceof Uint8Array && loss.isCopy(payload)) {
        loss.replace(payload);
        this.recoveredCount += 1;
        return;
      }
      this.#answersFor(loss).set(id, Number(peerIndex) >= appliedIndex ? "lacks it" : "behind");
    }
  }

  /** Returns undefined unless the payload is lost. */
  #lossOf(owner: PayloadOwner): Loss | undefined {
    const state = this.#state;
    if (typeof owner === "number") {
      const run = state.runs.get(owner);
      return run && lossOfRun(state, run);
    }

    const itemIndex = state.items.indexOf(owner);
    return itemIndex === undefined ? undefined : lossOfItem(state, itemIndex);
  }
}

/** A backup's losses predate the cluster, so those don't count. */
function lossOfItem({ items, changes }: State, itemIndex: number): Loss | undefined {
  const { large } = items.payloads;
  const location = large.locationOf(itemIndex);
  if (location === undefined || location.file === 0 || !isLostValue(large.peek(itemIndex))) return undefined;

  const { file, position, size, checksum } = location;
  return {
    key: `${file}:${position}`,
    isCopy: (payload) => payload.length === size && crc32(payload, 0, size) === checksum,
    replace(payload) {
      changes.touch(itemIndex);
      large.delete(itemIndex);
      large.add(itemIndex, payload);
      changes.touchLargePayload(itemIndex);
    },
  };
}

function lossOfRun({ runs, changes }: State, run: Run): Loss | undefined {
  if (!isLostValue(run.payload)) return undefined;

  return {
    key: `run ${run.id}`,
    // A run's own payload never changes.
    isCopy: (payload) => !isLostValue(payload),
    replace(payload) {
      changes.touch(run.itemIndex, run);
      runs.update(run, { payload: new Uint8Array(payload) as EncodedValue });
    },
  };
}
