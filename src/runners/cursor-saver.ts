/** Orders one attempt's calls to `saveCursor`. */

import type { EncodedValue } from "../core/values/encoded-value.ts";
import { type Deferred, deferred } from "../system/waiting.ts";

/**
 * Sends one cursor at a time, so that saves can't be reordered or pile up. Calls made in the meantime share a save of
 * the newest one.
 */
export class CursorSaver {
  readonly #send: (cursor: EncodedValue) => Promise<void>;
  #sending: Deferred | undefined;
  #next: { readonly cursor: EncodedValue; readonly saved: Deferred } | undefined;

  constructor(send: (cursor: EncodedValue) => Promise<void>) {
    this.#send = send;
  }

  /** Resolves once this cursor, or a later one, is durable. */
  save(cursor: EncodedValue): Promise<void> {
    const saved = this.#next?.saved ?? deferred();
    this.#next = { cursor, saved };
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
      await this.#send(cursor).then(saved.resolve, saved.reject);
    }
    this.#sending = undefined;
  }
}
