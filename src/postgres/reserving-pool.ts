/**
 * Keeps one connection of an application's pool for Kron. Requests of the application may have all the others while they wait for Kron, and
 * Kron would then wait for them. This is for pools whose options Kron cannot copy, see `Database.openReserved`.
 */

import type { PgPool, PgResult } from "../ports.ts";

type Client = Awaited<ReturnType<PgPool["connect"]>>;

/** A pool that gives all connections back to the application's pool, except the last one. */
export class ReservingPool implements PgPool {
  readonly #pool: PgPool;
  readonly #waiting: { readonly resolve: (client: Client) => void; readonly reject: (error: unknown) => void }[] = [];
  /** Connections that the application's pool was asked for, and has not given yet. */
  #askedCount = 0;
  #spare: Client | undefined;
  #isEnded = false;

  constructor(pool: PgPool) {
    this.#pool = pool;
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

  /** The kept connection, or the first one that either Kron or the application gives back. */
  async connect(): Promise<Client> {
    const client = this.#takeSpare() ?? (await this.#next());
    client.on?.("error", ignore);
    const release = (error?: Error | boolean): void => {
      client.off?.("error", ignore);
      if (error) client.release(error);
      else this.#offer(client);
    };
    // `localAddress` of the database reads `connection`.
    const { connection } = client as { connection?: unknown };
    return { query: (text, values) => client.query(text, values), release, connection } as Client;
  }

  /** Gives the kept connection back, so that the application can end its pool. */
  end(): void {
    this.#isEnded = true;
    this.#takeSpare()?.release();
  }

  #next(): Promise<Client> {
    return new Promise((resolve, reject) => {
      if (this.#waiting.push({ resolve, reject }) > this.#askedCount) void this.#ask();
    });
  }

  async #ask(): Promise<void> {
    this.#askedCount += 1;
    try {
      this.#offer(await this.#pool.connect());
    } catch (error) {
      this.#waiting.shift()?.reject(error);
    } finally {
      this.#askedCount -= 1;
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

/** The next statement gets the error of a connection. Without a listener, the process would end. */
const ignore = (): void => undefined;
