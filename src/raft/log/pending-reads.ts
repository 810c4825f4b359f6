/**
 * Linearizable reads with Raft's ReadIndex: the leader confirms its commit index, and the read proceeds once we've
 * applied that far.
 */

import type { CancelWait, Clock } from "../../ports.ts";
import { KronError } from "../../primitives/errors.ts";
import type { ReadState } from "../core/message.ts";

interface PendingRead {
  readonly context: Uint8Array;
  readonly resolve: () => void;
  readonly reject: (error: KronError) => void;
  readonly cancelDeadline: CancelWait;
  /** Undefined until the leader responds. */
  index: number | undefined;
}

/** Tracks the reads that are waiting on one node. */
export class PendingReads {
  readonly #clock: Clock;
  readonly #requestIndex: (context: Uint8Array) => void;
  readonly #reads = new Map<number, PendingRead>();
  #lastId = 0;

  constructor(clock: Clock, requestIndex: (context: Uint8Array) => void) {
    this.#clock = clock;
    this.#requestIndex = requestIndex;
  }

  /** Resolves once everything committed before this call has been applied locally. Rejects with `KRON_REQUEST_TIMEOUT`. */
  add(timeoutMs: number): Promise<void> {
    this.#lastId += 1;
    const id = this.#lastId;
    const context = encodeId(id);

    return new Promise((resolve, reject) => {
      const cancelDeadline = this.#clock.wakeAfter(timeoutMs, () => {
        this.#reads.delete(id);
        const hint =
          "A majority of nodes must be reachable to confirm the latest state. Over HTTP, use ?consistency=stale to read this node's local state";
        reject(new KronError("KRON_REQUEST_TIMEOUT", `No leader confirmed a read within ${timeoutMs} ms`, { hint }));
      });

      this.#reads.set(id, { context, resolve, reject, cancelDeadline, index: undefined });
      this.#requestIndex(context);
    });
  }

  /** Resends requests that have no response yet, in case they were lost. */
  retry(): void {
    for (const read of this.#reads.values()) if (read.index === undefined) this.#requestIndex(read.context);
  }

  /** Records the leader's responses, and resolves the reads whose index has been applied. */
  advance(states: readonly ReadState[], appliedIndex: number): void {
    for (const { index, requestCtx } of states) {
      const read = this.#reads.get(decodeId(requestCtx));
      if (read !== undefined) read.index ??= index;
    }

    if (this.#reads.size === 0) return;
    for (const [id, read] of this.#reads) {
      if (read.index === undefined || read.index > appliedIndex) continue;
      this.#reads.delete(id);
      read.cancelDeadline();
      read.resolve();
    }
  }

  rejectAll(error: KronError): void {
    for (const read of this.#reads.values()) {
      read.cancelDeadline();
      read.reject(error);
    }
    this.#reads.clear();
  }
}

function encodeId(id: number): Uint8Array {
  const bytes = new Uint8Array(8);
  new DataView(bytes.buffer).setFloat64(0, id);
  return bytes;
}

function decodeId(context: Uint8Array): number {
  if (context.length !== 8) return 0;
  return new DataView(context.buffer, context.byteOffset, 8).getFloat64(0);
}
