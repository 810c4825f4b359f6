/**
 * Reserves one connection from the application's pool for Kron. Otherwise the application's requests could hold every
 * connection while waiting for Kron, which would deadlock. Only used for pools whose options we can't copy (see
 * `Database.openReserved`).
 */

import type { PgPool, PgResult } from "../ports.ts";

type Client = Awaited<ReturnType<PgPool["connect"]>>;

/** A pool that returns every connection to the application's pool except one. */
export class ReservingPool implements PgPool {
  readonly #pool: PgPool;
  readonly #waiting: { readonly resolve: (client: Client) => void; readonly reject: (error: unknown) => void }[] = [];
  /** Connections requested from the application's pool but not yet received. */
  #requestedCount = 0;
  #spare: Client | undefined;
  #isEnded = false;

  constructor(pool: PgPool) {
    this.#pool = pool;
  }

  /** The application's pool. */
  get source(): PgPool {
    return this.#pool;
  }

  async query(text: string, values?: unknown[]): Promise<PgResult> {
    const client = await this.connect();
    let hasFailed = true;
    try {
      const result = await client.query(text, values);
      hasFailed = false;
      return result;
    } finally {
      client.release(hasFailed);
    }
  }

  /** Returns the reserved connection, or else the first one that Kron or the application releases. */
  async connect(): Promise<Client> {
    const client = this.#takeSpare() ?? (await this.#next());
    client.on?.("error", ignore);
    const release = (error?: Error | boolean): void => {
      client.off?.("error", ignore);
      if (error) client.release(error);
      else this.#offer(client);
    };
    return {
      query: (text, values) => client.query(text, values),
      on: (event, listener) => client.on?.(event, listener),
      off: (event, listener) => client.off?.(event, listener),
      release,
    };
  }

  /** Releases the reserved connection, so that the application can end its pool. */
  end(): void {
    this.#isEnded = true;
    this.#takeSpare()?.release();
  }

  #next(): Promise<Client> {
    return new Promise((resolve, reject) => {
      if (this.#waiting.push({ resolve, reject }) > this.#requestedCount) void this.#request();
    });
  }

  async #request(): Promise<void> {
    this.#requestedCount += 1;
    try {
      this.#offer(await this.#pool.connect());
    } catch (error) {
      this.#waiting.shift()?.reject(error);
    } finally {
      this.#requestedCount -= 1;
    }
  }

  #offer(client: Client): void {
    const first = this.#waiting.shift();
    if (first !== undefined) first.resolve(client);
    else if (this.#spare !== undefined || this.#isEnded) client.release();
    else {
      this.#spare = client;
      client.on?.("error", this.#dropSpare);
    }
  }

  #takeSpare(): Client | undefined {
    const client = this.#spare;
    this.#spare = undefined;
    client?.off?.("error", this.#dropSpare);
    return client;
  }

  readonly #dropSpare = (error: Error): void => this.#takeSpare()?.release(error);
}

/** An unhandled `error` event would crash the process. The next statement gets the error anyway. */
const ignore = (): void => undefined;
