/**
 * Receives `NOTIFY` on one dedicated connection. A notification is only a hint that there's something to read: any role
 * can send one, and none arrive through a pooler. Subscribers therefore poll too, and more often while `isListening` is
 * false.
 */

import type { CancelWait, PgResult } from "../ports.ts";
import { systemClock } from "../system/system.ts";

/** A connection from a `pg.Pool`. */
export interface ListeningClient {
  /** The server process's ID, as reported at login. A pooler makes one up. */
  readonly processID?: number;
  query(text: string): Promise<PgResult>;
  on(event: "notification", listener: (message: { readonly channel: string }) => void): unknown;
  on(event: "error", listener: () => void): unknown;
  unref?(): void;
  release(shouldClose: boolean): void;
}

const reconnectDelayMs = 250;
/** A connection that only listens would never notice that the network has dropped it. */
const checkIntervalMs = 10_000;

/**
 * A database's notifications. Holds a connection only while there are subscribers, and doesn't keep the process alive.
 */
export class Notifications {
  /** Undefined if we can't listen. */
  #connect: (() => Promise<ListeningClient>) | undefined;
  readonly #subscribers = new Set<{ readonly channel: string; readonly wake: () => void }>();
  #client: ListeningClient | undefined;
  #channels = new Set<string>();
  #updating = Promise.resolve();
  #cancelUpdate: CancelWait | undefined;

  constructor(connect: (() => Promise<ListeningClient>) | undefined) {
    this.#connect = connect;
  }

  get isListening(): boolean {
    return this.#channels.size > 0;
  }

  /** The ID of the server process that we're listening on. It exits when this process does. */
  get backendPid(): number | undefined {
    return this.isListening ? this.#client?.processID : undefined;
  }

  /**
   * Calls `wake` for each notification on `channel`, and whenever one may have been missed. Returns a function that
   * unsubscribes.
   */
  listen(channel: string, wake: () => void): () => void {
    const subscriber = { channel, wake };
    this.#subscribers.add(subscriber);
    this.#scheduleUpdate(0);
    return () => void this.#subscribers.delete(subscriber);
  }

  close(): void {
    this.#connect = undefined;
    this.#disconnect();
  }

  #scheduleUpdate(delayMs: number): void {
    const update = (): void => {
      this.#updating = this.#updating.then(() => this.#update()).catch(() => this.#onFailure());
    };
    this.#cancelUpdate?.();
    if (this.#connect !== undefined) this.#cancelUpdate = systemClock().wakeAfter(delayMs, update, false);
  }

  /** Connects if necessary, and listens on exactly the subscribers' channels. */
  async #update(): Promise<void> {
    if (this.#connect === undefined || this.#subscribers.size === 0) return this.#disconnect();
    this.#scheduleUpdate(checkIntervalMs);

    const client = this.#client ?? (await this.#open(this.#connect));
    if (client === undefined) return this.close();

    const previous = this.#channels;
    const channels = new Set([...this.#subscribers].map(({ channel }) => channel));
    await client.query(["unlisten *", ...[...channels].map((channel) => `listen "${channel}"`)].join("; "));
    if (this.#client !== client) return;

    this.#channels = channels;
    for (const { channel, wake } of this.#subscribers) if (!previous.has(channel)) wake();
  }

  /**
   * Resolves to undefined behind a pooler, where `LISTEN` would affect a server connection that other clients share.
   */
  async #open(connect: () => Promise<ListeningClient>): Promise<ListeningClient | undefined> {
    const client = await connect();
    this.#client = client;
    if (this.#connect === undefined) return undefined;

    client.unref?.();
    client.on("error", () => {
      if (this.#client === client) this.#onFailure();
    });
    client.on("notification", (message) => {
      for (const { channel, wake } of this.#subscribers) if (channel === message.channel) wake();
    });

    const { rows } = await client.query("select pg_catalog.pg_backend_pid() as pid");
    return rows[0]?.pid === client.processID ? client : undefined;
  }

  #onFailure(): void {
    const wasListening = this.isListening;
    this.#disconnect();
    this.#scheduleUpdate(reconnectDelayMs);
    if (wasListening) for (const { wake } of this.#subscribers) wake();
  }

  #disconnect(): void {
    const client = this.#client;
    this.#client = undefined;
    this.#channels = new Set();
    this.#cancelUpdate?.();
    client?.release(true);
  }
}
