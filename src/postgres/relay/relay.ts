/**
 * Carries connections to the leader through the database, so that processes never have to reach each other. Sending
 * anything takes an insert, which makes PostgreSQL's privileges the only authentication.
 *
 * Each side has one **exchange** in flight: a statement that sends the output of all its connections and reads their
 * input. Whatever is written in the meantime goes with the next one, so batches grow with the load. A failed exchange
 * is repeated, and costs no connection.
 *
 * `NOTIFY` wakes the other side. Where that doesn't work, it polls: quickly after any traffic, and then less and less
 * often. Before PostgreSQL 19, a notification costs a transaction in every session that's listening, whatever its
 * channel. A client that isn't expecting anything therefore goes **dormant**: it stops listening, and polls slowly.
 */

import type { CancelWait, Clock } from "../../ports.ts";
import { atEndOfTurn, maxWaitMs } from "../../system/system.ts";
import type { RelayEvent, RelayTables } from "../tables/relay-tables.ts";
import { createConnectionId } from "./connection-id.ts";
import { RelaySocket, type SocketOwner } from "./relay-socket.ts";

/** How often a client shows that it's still there. */
export const pingIntervalMs = 10_000;

const minPollMs = 1;
/** The longest interval without notifications. */
export const maxPollMs = 100;
/** The interval while notifications work. */
const backstopPollMs = 2_000;
/** A client goes dormant once it has expected nothing for this long. */
const dormantAfterMs = 3_000;
/** Often enough to answer the leader's pings before it reports the app as unresponsive. */
const dormantPollMs = 1_500;

export interface RelayOptions {
  readonly tables: RelayTables;
  readonly clock: Clock;
  /** A client's only connection. Undefined for the leader. */
  readonly connection?: string;
  /** Called after each exchange, with undefined if it failed. */
  readonly onExchanged: (events: readonly RelayEvent[] | undefined) => void;
}

/**
 * Opens a connection to the leader. The socket emits `accept` once the leader has responded. Rejects with the driver's
 * error.
 */
export async function openRelaySocket(tables: RelayTables, clock: Clock): Promise<RelaySocket> {
  const connection = createConnectionId();
  await tables.open(connection);

  const onExchanged = (events: readonly RelayEvent[] | undefined): void => {
    // If we can't tell the leader that we've left, it will notice the silence.
    if (socket.hasSentEnd || relay.sockets.size === 0 || (socket.destroyed && events === undefined)) relay.close();
  };
  const relay = new Relay({ tables, clock, connection, onExchanged });
  const socket = relay.add(connection);

  const ping = (): void => {
    socket.ping();
    cancelPing = clock.wakeAfter(pingIntervalMs, ping, false);
  };
  let cancelPing = clock.wakeAfter(pingIntervalMs, ping, false);
  return socket.once("close", () => cancelPing());
}

/** Runs the exchanges for the leader's sockets, or for one client's. */
export class Relay implements SocketOwner {
  /** By connection ID. A socket stays here until its connection's row is gone. */
  readonly sockets = new Map<string, RelaySocket>();
  readonly #options: RelayOptions;
  /** Undefined while dormant. */
  #stopListening: (() => void) | undefined;
  #expectedAtMs = 0;
  #state: "idle" | "exchanging" | "backing-off" | "closed" = "idle";
  #shouldRepeat = false;
  /** Whether a notification has arrived since the latest exchange began. */
  #isNotified = false;
  /**
   * Whether input has arrived unannounced. It takes a while to notice that the network has dropped the listening
   * connection.
   */
  #hasMissedNotification = false;
  #pollMs = minPollMs;
  #cancelPoll: CancelWait | undefined;
  #cancelKeepAlive: CancelWait | undefined;

  constructor(options: RelayOptions) {
    this.#options = options;
    this.#updateListening();
    this.wake();
  }

  /** Creates the socket for a connection. */
  add(connection: string): RelaySocket {
    const socket = new RelaySocket(connection, this);
    this.sockets.set(connection, socket);
    this.onRefChanged();
    return socket;
  }

  wake(): void {
    this.#shouldRepeat = true;
    if (this.#state !== "idle") return;

    this.#state = "exchanging";
    this.#cancelPoll?.();
    atEndOfTurn(() => void this.#run());
  }

  #updateListening(): void {
    const { tables, clock, connection } = this.#options;
    const socket = connection === undefined ? undefined : this.sockets.get(connection);

    if (socket === undefined || socket.isExpectingInput()) {
      this.#expectedAtMs = clock.monotonicMs();
      this.#stopListening ??= tables.listen(connection, () => this.#onNotified());
    } else if (clock.monotonicMs() - this.#expectedAtMs >= dormantAfterMs) {
      this.#stopListening?.();
      this.#stopListening = undefined;
    }
  }

  #onNotified(): void {
    this.#isNotified = true;
    this.#hasMissedNotification = false;
    this.wake();
  }

  onRefChanged(): void {
    const hasRef = [...this.sockets.values()].some((socket) => socket.hasRef && !socket.destroyed);
    this.#cancelKeepAlive?.();
    if (hasRef) this.#cancelKeepAlive = this.#options.clock.wakeAfter(maxWaitMs, () => this.onRefChanged());
  }

  /** Destroys the sockets without telling their peers. */
  close(): void {
    this.#state = "closed";
    this.#cancelPoll?.();
    this.#stopListening?.();
    for (const socket of this.sockets.values()) socket.destroy();
  }

  async #run(): Promise<void> {
    const { tables, onExchanged } = this.#options;
    if (tables.database.isClosed) this.close();
    if (this.#state === "closed") return;

    this.#shouldRepeat = false;
    this.#updateListening();
    const events = await this.#exchange();
    if (this.#state === "exchanging") onExchanged(events);
    if (this.#state === "exchanging") this.#scheduleNext(events === undefined);
  }

  /** Resolves to undefined if the statement fails. The lease and the calls' deadlines report an outage that lasts. */
  async #exchange(): Promise<readonly RelayEvent[] | undefined> {
    const { tables, connection } = this.#options;
    const sockets = [...this.sockets.values()];
    const cursors = sockets.map((socket) => socket.cursor);
    const chunks = sockets.flatMap((socket) => socket.takeChunks());
    const wasNotified = this.#isNotified;
    this.#isNotified = false;

    const events = await tables.exchange(connection === undefined, cursors, chunks).catch(() => undefined);
    if (events === undefined) return undefined;

    const hasInput = events.some(({ kind }) => kind === "chunk");
    if (chunks.length > 0 || hasInput) this.#pollMs = minPollMs;
    if (hasInput && !wasNotified && !this.#isNotified) this.#hasMissedNotification = true;

    for (const socket of sockets) socket.confirm();
    for (const event of events) {
      const socket = this.sockets.get(event.connection);
      if (event.kind === "chunk") socket?.receive(event);
      if (event.kind === "removed" && this.sockets.delete(event.connection)) socket?.destroy();
    }
    return events;
  }

  #scheduleNext(hasFailed: boolean): void {
    const { tables, clock } = this.#options;
    const willBeNotified = tables.database.notifications.isListening && !this.#hasMissedNotification;
    let delayMs = willBeNotified && !hasFailed ? backstopPollMs : this.#pollMs;
    if (this.#stopListening === undefined && !hasFailed) delayMs = dormantPollMs;
    this.#pollMs = Math.min(maxPollMs, this.#pollMs * 2);

    const poll = (): void => {
      this.#state = "idle";
      this.wake();
    };
    this.#state = hasFailed ? "backing-off" : "idle";
    if (this.#shouldRepeat && !hasFailed) this.wake();
    else this.#cancelPoll = clock.wakeAfter(delayMs, poll, false);
  }
}
