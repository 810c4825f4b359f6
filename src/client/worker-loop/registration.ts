/** Keeps the server up to date with a worker's tasks, queues, and lease. */

import type { Retrier } from "./retrier.ts";
import type { TaskDeclarations, WorkerRegistrationInfo, WorkerTransport } from "./transport.ts";

interface RegistrationDeps {
  readonly transport: WorkerTransport;
  readonly retrier: Retrier;
  /** Aborted once the worker has fully stopped. */
  readonly stopped: AbortSignal;
}

/** Errors that registering again can't fix. */
const fatalCodes = ["KRON_UNAUTHORIZED", "KRON_FORBIDDEN", "KRON_OPTION_INVALID", "KRON_ID_INVALID"] as const;

export class Registration {
  readonly #deps: RegistrationDeps;
  #info: WorkerRegistrationInfo;

  constructor(deps: RegistrationDeps, info: WorkerRegistrationInfo) {
    this.#deps = deps;
    this.#info = info;
  }

  /** Retries until it succeeds, the server rejects it permanently, or the worker stops. */
  async send(changes?: TaskDeclarations): Promise<void> {
    if (changes !== undefined) this.#info = { ...this.#info, ...changes };
    await this.#deps.retrier.retry(() => this.sendOnce(), this.#deps.stopped, fatalCodes);
  }

  async sendOnce(): Promise<void> {
    const sent = this.#info;
    await this.#deps.transport.register(sent);
    this.#deps.retrier.onResponse();

    // This request may have overwritten a newer one.
    if (sent !== this.#info) await this.sendOnce();
  }
}
