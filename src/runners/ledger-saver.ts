/** Orders one attempt's calls to `saveCursor`. */

import { encodeCursor, unwritableCodes } from "../core/model/runs/cursor.ts";
import { mergeLedgers } from "../core/model/runs/ledger.ts";
import type { EncodedValue } from "../core/values/encoded-value.ts";
import { codeOf } from "../primitives/errors.ts";
import { systemClock } from "../system/system.ts";
import { type Deferred, deferred, sleep } from "../system/waiting.ts";
import { withoutRetry } from "./steps/step-errors.ts";

const retryMs = 1_000;

/** Encodes a cursor from an app's code. Its errors aren't retried, which would repeat the work and then fail again. */
export function encodeHandlerCursor(cursor: unknown): EncodedValue {
  try {
    return encodeCursor(cursor);
  } catch (error) {
    throw withoutRetry(error);
  }
}

/**
 * Sends one cursor at a time, so that saves can't be reordered or pile up. Calls made in the meantime share a save of
 * the newest cursor and all of their steps.
 */
export class LedgerSaver {
  readonly #send: (cursor: EncodedValue) => Promise<void>;
  readonly #signal: AbortSignal;
  #sending: Deferred | undefined;
  #next: { readonly cursor: EncodedValue; readonly saved: Deferred } | undefined;

  /** `signal` is the attempt's. */
  constructor(signal: AbortSignal, send: (cursor: EncodedValue) => Promise<void>) {
    this.#signal = signal;
    this.#send = send;
  }

  /** Resolves once this cursor, or a later one, is durable. */
  save(cursor: EncodedValue): Promise<void> {
    const saved = this.#next?.saved ?? deferred();
    this.#next = { cursor: mergeLedgers(this.#next?.cursor, cursor), saved };
    if (this.#sending === undefined) void this.#sendAll();
    return saved.promise;
  }

  /** Rejects the calls that are waiting. Their cursors may still be saved. */
  rejectWaiting(reason: Error): void {
    this.#sending?.reject(reason);
    this.#next?.saved.reject(reason);
  }

  async #sendAll(): Promise<void> {
    while (this.#next !== undefined) {
      const { cursor, saved } = this.#next;
      this.#next = undefined;
      this.#sending = saved;
      await this.#sendWhenWritable(cursor).then(saved.resolve, saved.reject);
    }
    this.#sending = undefined;
  }

  /** Waits out a full disk, since an error would fail the attempt. A disk takes real time, even under a virtual clock. */
  async #sendWhenWritable(cursor: EncodedValue): Promise<void> {
    for (;;) {
      try {
        return await this.#send(cursor);
      } catch (error) {
        if (!unwritableCodes.some((code) => code === codeOf(error))) throw error;
      }

      await sleep(systemClock(), retryMs, this.#signal);
      this.#signal.throwIfAborted();
    }
  }
}
