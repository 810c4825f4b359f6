/** Sees a worker's requests through an outage, which it logs once rather than once per retry. */

import type { Clock, Logger, Random } from "../../ports.ts";
import { isKronError, type KronErrorCode } from "../../primitives/errors.ts";
import { sleep } from "../../system/waiting.ts";
import { Backoff } from "../http-errors.ts";

interface RetrierDeps {
  readonly clock: Clock;
  readonly random: Random;
  readonly logger: Logger;
}

export class Retrier {
  readonly #deps: RetrierDeps;
  #isFailing = false;

  constructor(deps: RetrierDeps) {
    this.#deps = deps;
  }

  /** Whether a request has failed since the server last responded. */
  get isFailing(): boolean {
    return this.#isFailing;
  }

  /**
   * Retries a request with backoff until it succeeds. Resolves to undefined if `signal` is aborted first, and only rejects
   * with one of `fatalCodes`.
   */
  async retry<Response>(
    request: () => Promise<Response>,
    signal: AbortSignal,
    fatalCodes: readonly KronErrorCode[] = [],
  ): Promise<Response | undefined> {
    const { clock, random } = this.#deps;
    const backoff = new Backoff(random);

    while (!signal.aborted) {
      try {
        return await request();
      } catch (error) {
        if (fatalCodes.some((code) => isKronError(error, code))) throw error;
        if (!signal.aborted) this.onFailure(error);
        await sleep(clock, backoff.nextDelayMs(), signal);
      }
    }
    return undefined;
  }

  onFailure(err: unknown): void {
    if (!this.#isFailing) this.#deps.logger.warn({ err }, "Request to the server failed; retrying until it succeeds");
    this.#isFailing = true;
  }

  onResponse(): void {
    if (this.#isFailing) this.#deps.logger.warn({}, "The server is responding again");
    this.#isFailing = false;
  }
}
