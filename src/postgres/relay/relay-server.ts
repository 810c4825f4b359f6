import type { CancelWait, Clock } from "../../ports.ts";
import type { RelayEvent, RelayTables } from "../tables/relay-tables.ts";
import { checkClientProcess } from "./connection-id.ts";
import { pingIntervalMs, Relay } from "./relay.ts";
import type { RelaySocket } from "./relay-socket.ts";

/** Time is counted in checks, so that a blocked event loop isn't blamed on a client or on the database. */
const checkIntervalMs = 1_000;
const maxSilentChecks = (3 * pingIntervalMs) / checkIntervalMs;
/** Well short of an attached app's lease. */
const maxOutageChecks = 7;
const checksPerReclaim = 5;
const idleChecksPerReclaim = 120;

export interface RelayServerOptions {
  readonly tables: RelayTables;
  readonly clock: Clock;
  readonly accept: (socket: RelaySocket) => void;
  /** Called when the database has cut the clients off for so long that they're about to seem dead. */
  readonly onOutage: () => void;
}

/** The leader's side of the relay. It accepts connections, and cleans up after them. */
export class RelayServer {
  readonly #options: RelayServerOptions;
  readonly #relay: Relay;
  /** The check at which each client was last heard from. */
  readonly #heardAt = new Map<string, number>();
  #checkCount = 0;
  #exchangedAt = 0;
  #isAccepting = true;
  #isCleaning = false;
  #mayBeOversized = true;
  #hasRemovedEarlier = false;
  #cancelCheck: CancelWait | undefined;

  constructor(options: RelayServerOptions) {
    const { tables, clock } = options;
    this.#options = options;
    this.#relay = new Relay({ tables, clock, onExchanged: (events) => this.#onExchanged(events) });
    this.#check();
  }

  /** Stops accepting connections, and closes once the open ones have. */
  stop(): void {
    this.#isAccepting = false;
    if (this.#relay.sockets.size === 0) this.#close();
  }

  #close(): void {
    this.#cancelCheck?.();
    this.#relay.close();
  }

  #onExchanged(events: readonly RelayEvent[] | undefined): void {
    if (events === undefined) return;
    this.#exchangedAt = this.#checkCount;

    this.#mayBeOversized ||= events.some((event) => event.kind === "chunk" && event.bytes?.length !== 0);
    for (const { kind, connection } of events) {
      if (kind === "removed") this.#heardAt.delete(connection);
      else this.#heardAt.set(connection, this.#checkCount);
      if (kind !== "opened" || !this.#isAccepting) continue;

      const socket = this.#relay.add(connection);
      socket.unref();
      socket.ping();
      this.#options.accept(socket);
    }
  }

  #check(): void {
    const { tables, clock, onOutage } = this.#options;
    const sockets = [...this.#relay.sockets.values()];
    if (tables.database.isClosed || (!this.#isAccepting && sockets.every((socket) => socket.destroyed))) {
      this.#close();
      return;
    }

    this.#checkCount += 1;
    this.#cancelCheck = clock.wakeAfter(checkIntervalMs, () => this.#check(), false);
    if (sockets.length > 0 && this.#checkCount - this.#exchangedAt === maxOutageChecks) onOutage();
    if (!this.#isCleaning) void this.#clean(sockets);
  }

  #isGone({ id, hasPeerEnded, destroyed }: RelaySocket): boolean {
    const state = checkClientProcess(id);
    if (hasPeerEnded || state === "exited") return true;

    // A blocked app on this machine may have no heartbeat thread, and then only keeps its runs while it's connected.
    if (state === "running" && !destroyed) return false;
    return this.#exchangedAt - (this.#heardAt.get(id) ?? 0) > maxSilentChecks;
  }

  async #clean(sockets: readonly RelaySocket[]): Promise<void> {
    const { tables } = this.#options;
    const gone = sockets.filter((socket) => this.#isGone(socket));

    this.#isCleaning = true;
    try {
      if (!this.#hasRemovedEarlier) await tables.removeEarlier();
      this.#hasRemovedEarlier = true;

      if (gone.length > 0) await tables.remove(gone.map(({ id }) => id)).then(() => this.#relay.wake());

      const interval = this.#mayBeOversized ? checksPerReclaim : idleChecksPerReclaim;
      if (this.#checkCount % interval === 0) this.#mayBeOversized = await tables.reclaim();
    } catch {
      // A later check tries again.
    } finally {
      this.#isCleaning = false;
    }
  }
}
