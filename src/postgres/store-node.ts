/**
 * One of the processes that share a store. The leader writes the log and runs the engine. Followers attach to it, just as apps do on a
 * single machine, and one of them becomes the leader when it exits.
 *
 * - The leader starts listening, then acquires the log and publishes its address in a single statement.
 * - Followers look up that address, watch the lease, and try to acquire the log when it expires.
 *
 * A clone of the database contains the same address and secret, so the leader's greeting identifies the database it's currently using.
 *
 * Each node has a temporary directory for its engine's snapshots and socket. Other nodes don't depend on anything in it.
 */

import { createHash } from "node:crypto";
import { mkdtempSync, readdirSync, readFileSync, rmSync } from "node:fs";
import type { Socket } from "node:net";
import { hostname } from "node:os";
import { dirname, join, sep } from "node:path";
import type { StoreSettings } from "../config/store-options.ts";
import { formatAddress, type NetworkAddress } from "../core/options/option-parser.ts";
import type { LockRuntimeJournal } from "../history/runtime-journal.ts";
import { namespaceOf } from "../ipc/pid-namespace.ts";
import { dialSecure } from "../ipc/secure-socket.ts";
import type { IpcServer } from "../ipc/server.ts";
import { prepareDirectory } from "../journal/fs/directory.ts";
import { ignoreErrors } from "../journal/fs/files.ts";
import { identifyProcess, isStillRunning, readBootId } from "../journal/fs/lock.ts";
import type { Clock, Logger, Random } from "../ports.ts";
import { codeOf, isKronError, KronError, messageOf } from "../primitives/errors.ts";
import { scratchDirectory } from "../system/disk-space.ts";
import { randomId } from "../system/system.ts";
import { sleep } from "../system/waiting.ts";
import { Database, requirePrimarySql, type ThreadConnection, throwStoreError } from "./database.ts";
import { isLoopback, NodeListener } from "./node-listener.ts";
import { PostgresJournal, storeLockedError } from "./postgres-journal.ts";
import { Standby } from "./standby.ts";
import type { LeaderLease } from "./tables/leader-lease.ts";
import { LogTable } from "./tables/log-table.ts";
import { migrate, readSecret } from "./tables/schema.ts";

/** A node's dependencies, apart from its settings. */
export interface StoreNodeDeps {
  /** The real clock, even if timers use a virtual one. */
  readonly clock: Clock;
  readonly random: Random;
  /** Set for a runtime, but not for a CLI command. */
  readonly logger?: Logger;
  /** Keeps a lease alive while the event loop is blocked, until the returned function is called. Commands don't need it. */
  readonly startHeartbeat?: (lease: LeaderLease, connection: ThreadConnection | undefined) => () => void;
  /** Aborts waiting for the database. */
  readonly signal?: AbortSignal;
  /** Whether to fail if Kron's tables are missing, instead of creating them. */
  readonly requiresTables?: boolean;
}

/** How another thread can reach the leader. Plain data, so it can be cloned. */
export interface LeaderRoute {
  readonly leaderAddress: NetworkAddress;
  readonly secret: Uint8Array;
  /** How to look up a later leader's address. Undefined if only this thread can connect to the database. */
  readonly lookup: (ThreadConnection & { readonly text: string }) | undefined;
}

/** The leader, as published in `head.address`. */
interface LeaderAddress extends NetworkAddress {
  /** A random ID for its process. */
  readonly node: string;
  /** Identifies the machine, or the container if it has its own network. */
  readonly machine: string;
  /** The address it listens on, if it advertises a different one. */
  readonly listenAddress?: NetworkAddress;
}

/** The first message that a node sends each client. */
interface Greeting {
  readonly node: string;
  /** See `identifyDatabase`. Missing if the node can't reach its database. */
  readonly database?: string;
  readonly application?: string;
  /** Whether an IPC session follows the greeting. */
  readonly isServing: boolean;
}

interface LeaderConnection {
  readonly epoch: number;
  readonly leader: LeaderAddress;
  readonly socket: Socket;
}

interface DialFailure {
  readonly epoch: number;
  readonly sinceMs: number;
  readonly reason: string;
  readonly error: KronError;
}

const dialTimeoutMs = 5_000;
/** Long enough for a normal failover to finish without a warning. */
const warnAfterMs = 3_000;
/** Another process on this machine may be holding the port because it's about to become the leader. */
const portRetryDelayMs = 500;
/** How long a command waits for a leader that's starting or stopping, and how often it checks. */
const servingWaitMs = 5_000;
const servingCheckMs = 100;
const notServing = "it's starting or stopping";
/** Machines and containers may share a temp directory and use the same PIDs. */
const directoryPrefix = `kron-node-${createHash("sha256")
  .update(`${hostname()} ${namespaceOf("pid")}`)
  .digest("hex")
  .slice(0, 12)}-`;

/** This process's membership in a store. */
export class StoreNode {
  readonly table: LogTable;
  #directory: string | undefined;
  readonly #settings: StoreSettings;
  readonly #deps: StoreNodeDeps;
  readonly #id: string;
  readonly #secret: Uint8Array;
  readonly #listener: NodeListener;
  readonly #loggedWarnings = new Set<string>();
  /** The lease from this process's most recent term. */
  #lease: LeaderLease | undefined;
  #standby: Standby | undefined;
  /** The epoch of the last leader that this process connected to. */
  #joinedEpoch = 0;
  /** A leader whose lease can be ignored, because it has exited or is using a different database. */
  #exitedEpoch: number | undefined;
  /** Set while the leader is unreachable. */
  #failure: DialFailure | undefined;

  private constructor(database: Database, secret: Uint8Array, settings: StoreSettings, deps: StoreNodeDeps) {
    this.table = new LogTable(database, settings.schema, settings.leaseMs);
    this.#settings = settings;
    this.#deps = deps;
    this.#id = randomId(deps.random);
    this.#secret = secret;
    const createGreeting = async () => ({
      node: this.#id,
      application: applicationName(settings),
      database: await identifyDatabase(this.table).catch(() => undefined),
    });
    this.#listener = new NodeListener({ listen: settings.listen, database, secret, createGreeting });
  }

  /**
   * Connects to the database and, unless `requiresTables` is set, creates any missing tables. Rejects with `KRON_STORE_FAILED`,
   * `KRON_STORE_UNUSABLE`, `KRON_DATA_VERSION` or `KRON_JOURNAL_CORRUPT`.
   */
  static async open(settings: StoreSettings, deps: StoreNodeDeps): Promise<StoreNode> {
    const database = Database.openReserved(settings.connection);
    try {
      const { schema } = settings;
      const find = () => (deps.requiresTables ? readSecret(database, schema) : migrate(database, settings, deps));
      const secret = await database.retryWhileUnavailable(find, deps.signal);
      if (secret === undefined) throw noTablesError(schema);
      return new StoreNode(database, secret, settings, deps);
    } catch (error) {
      await database.close();
      throw error;
    }
  }

  /** This process's private directory, created on first use. Throws `KRON_DIR_UNUSABLE`. */
  get directory(): string {
    this.#directory ??= createDirectory();
    return this.#directory;
  }

  /** Makes this process available as a standby. CLI commands don't call this. */
  offerAsStandby(logger: Logger): Standby {
    this.#standby = new Standby({
      table: this.table,
      directory: this.directory,
      id: this.#id,
      clock: this.#deps.clock,
      logger,
    });
    return this.#standby;
  }

  /** The log's location, for CLI commands. Undefined if the store was given as a pool, which only the application can use. */
  get logLocation(): { readonly url: string; readonly schema: string } | undefined {
    const { connection, schema } = this.#settings;
    return typeof connection === "string" ? { url: connection, schema } : undefined;
  }

  /**
   * Acquires the log if there's no leader, or if `dial` found that the leader has exited. Rejects like `PostgresJournal.lock`, or with
   * `KRON_LISTEN_FAILED` or `KRON_DIR_UNUSABLE`.
   */
  readonly lockJournal: LockRuntimeJournal = async (options) => {
    await this.#requireNoLeader();
    prepareDirectory(this.directory, options.disk);
    // While the directory is locked, its files are restored if a temp cleaner deletes them.
    const directoryLock = options.acquireLock?.(this.directory);
    let stopHeartbeat: (() => void) | undefined;
    const release = (): void => {
      stopHeartbeat?.();
      this.stopServing();
      directoryLock?.release();
    };
    try {
      const address = JSON.stringify(await this.#listen());
      const locked = await PostgresJournal.lock(this.table, this.#exitedEpoch, options, address, this.#standby);
      const { lease, recover, abandon } = locked;
      this.#lease = lease;
      this.#failure = undefined;
      stopHeartbeat = this.#deps.startHeartbeat?.(lease, this.table.database.forThread());
      return {
        ...locked,
        abandon: () => Promise.resolve(abandon()).finally(release),
        recover: async (base, replay) => {
          const journal = await recover(base, replay);
          const close = journal.close.bind(journal);
          return Object.assign(journal, { close: () => close().finally(release) });
        },
      };
    } catch (error) {
      release();
      throw error;
    }
  };

  async #requireNoLeader(): Promise<void> {
    const { epoch, hasLeader } = await this.table.head();
    if (hasLeader && epoch !== this.#exitedEpoch) throw storeLockedError();
  }

  async #listen(): Promise<LeaderAddress> {
    const listenAddress = await this.#listener.open().catch(async (error: unknown) => {
      if (!isKronError(error)) throwStoreError(error);
      await sleep(this.#deps.clock, portRetryDelayMs);
      await this.#requireNoLeader();
      throw error;
    });
    const { advertise } = this.#settings;
    const address = advertise === undefined ? listenAddress : { ...advertise, listenAddress };
    return { ...address, node: this.#id, machine: machineId() };
  }

  /** Calls `listener` once when this process loses its most recent lease, or immediately if it already has. */
  onDeposed(listener: (error: KronError) => void): void {
    this.#lease?.onLost(listener);
  }

  /** Lets other nodes reach the engine. Without a server they never could, so this node steps down. */
  serve(server: IpcServer | undefined): void {
    const lease = this.#lease;
    if (server !== undefined) this.#listener.serve(server);
    // The delay avoids a tight loop if this process becomes the leader again and fails the same way.
    else
      this.#deps.clock.wakeAfter(
        portRetryDelayMs,
        () => lease?.lose("Other processes can't connect to this one"),
        false,
      );
  }

  stopServing(): void {
    this.#listener.stop();
  }

  /** The error explaining why calls can't currently reach a leader. */
  get unreachableError(): KronError {
    return (
      this.#failure?.error ??
      new KronError("KRON_UNREACHABLE", "This store has no leader right now", {
        hint: "Check that the database accepts writes. Failover takes up to one lease period, so try again after that",
      })
    );
  }

  /**
   * Connects to the leader, and also returns what `dialSecure` needs to open another connection. The socket is destroyed when the leader
   * loses its lease or is replaced. Rejects with `KRON_UNREACHABLE`, or like `LogTable.head`.
   */
  async dial(): Promise<LeaderRoute & { readonly socket: Socket }> {
    const reached = await this.#reach();
    if (reached === undefined) throw this.unreachableError;
    this.#joinedEpoch = reached.epoch;
    const { epoch, socket } = reached;
    this.#watchLeader(epoch, socket);
    const { host, port } = reached.leader;
    const { database, schema } = this.table;
    const connection = database.forThread();
    const lookup = connection && { ...connection, text: `select address from "${schema}".head` };
    return { socket, leaderAddress: { host, port }, secret: this.#secret, lookup };
  }

  /** Polls the database while `socket` is open, and destroys it once the leader of `epoch` has lost its lease or been replaced. */
  #watchLeader(epoch: number, socket: Socket): void {
    const check = async (): Promise<void> => {
      if (socket.destroyed) return;
      // A database outage says nothing about the leader, so keep the connection.
      const head = await this.table.head().catch(() => undefined);
      if (head !== undefined && (head.epoch !== epoch || !head.hasLeader)) socket.destroy();
      if (socket.destroyed) return;
      if (head !== undefined) this.#standby?.onHeadPolled(head.standby);
      this.#watchLeader(epoch, socket);
    };
    this.#deps.clock.wakeAfter(Math.ceil(this.table.leaseMs / 4), () => void check(), false);
  }

  /** Opens a connection to the leader for a command; undefined if there's no leader. Rejects as `dial` does. */
  async connectToLeader(): Promise<Socket | undefined> {
    return (await this.#reachWhenServing())?.socket;
  }

  /** Like `#reach`, but waits for a leader that's starting or stopping. */
  async #reachWhenServing(): Promise<LeaderConnection | undefined> {
    const { clock } = this.#deps;
    const deadlineMs = clock.monotonicMs() + servingWaitMs;
    for (let isFirst = true; ; isFirst = false) {
      try {
        const reached = await this.#reach();
        // There is briefly no leader during a failover.
        if (reached !== undefined || isFirst || clock.monotonicMs() >= deadlineMs) return reached;
      } catch (error) {
        const isChanging = this.#failure?.reason === notServing && this.#failure.error === error;
        if (!isChanging || clock.monotonicMs() >= deadlineMs) throw error;
      }
      await sleep(clock, servingCheckMs);
    }
  }

  /** Returns the epoch of a leader whose lease can be ignored, if any. */
  async findExitedLeader(): Promise<number | undefined> {
    // An unreachable leader may still be alive.
    (await this.#reach().catch(() => undefined))?.socket.destroy();
    return this.#exitedEpoch;
  }

  /** Connects to the leader. Resolves to undefined if there is none, or if it has exited. */
  async #reach(): Promise<LeaderConnection | undefined> {
    const { epoch, address, hasLeader } = await this.table.head();
    if (!hasLeader || address === undefined || epoch !== this.#failure?.epoch) this.#failure = undefined;
    if (!hasLeader || address === undefined) return undefined;
    const leader = JSON.parse(address) as LeaderAddress;
    // We can find our own ID here if we missed the response when acquiring the log, or failed to release it.
    const socket = leader.node === this.#id ? undefined : await this.#connect(epoch, leader);
    this.#failure = undefined;
    if (socket === undefined) this.#exitedEpoch = epoch;
    return socket && { epoch, leader, socket };
  }

  /** Resolves to undefined if the leader has exited or is using a different database. */
  async #connect(epoch: number, leader: LeaderAddress): Promise<Socket | undefined> {
    const result = await this.#fetchGreeting(leader, leader.node);
    if (result.socket === undefined) {
      if (await this.#hasExited(epoch, leader, result.kind)) return undefined;
      throw this.#recordFailure(epoch, leader, result.reason, networkHint(leader));
    }
    const { socket, greeting } = result;
    try {
      const hint = "Try again in a moment";
      if (greeting.database === undefined)
        throw this.#recordFailure(epoch, leader, "it can't reach the database", hint);
      if (greeting.database !== (await identifyDatabase(this.table))) {
        const message =
          "This database is a copy of one that another process is using, so its timers are now running in both places";
        this.#warnOnce({ original: formatAddress(leader) }, message);
        socket.destroy();
        return undefined;
      }
      if (!greeting.isServing || socket.destroyed) throw this.#recordFailure(epoch, leader, notServing, hint);
      this.#warnIfSchemaShared(greeting);
      return socket;
    } catch (error) {
      socket.destroy();
      throw error;
    }
  }

  async #fetchGreeting(address: NetworkAddress, node: string): Promise<DialResult> {
    try {
      const { socket, greeting: text } = await dialSecure(address, this.#secret, this.#deps.clock, dialTimeoutMs);
      const greeting = JSON.parse(text) as Greeting;
      if (greeting.node === node) return { kind: "greeted", socket, greeting };
      socket.destroy();
      return { kind: "other", reason: "a different process is listening there" };
    } catch (error) {
      const isRefused = isKronError(error) && codeOf(error.cause) === "ECONNREFUSED";
      return { kind: isRefused ? "refused" : "failed", reason: messageOf(error) };
    }
  }

  /**
   * Whether the leader has stopped listening, so there's no need to wait for its lease to expire. We can only tell if the address is known
   * to be right: the leader is on this machine, or we've reached it there before.
   */
  async #hasExited(
    epoch: number,
    { machine, listenAddress, node }: LeaderAddress,
    dialResult: DialResult["kind"],
  ): Promise<boolean> {
    if (machine !== machineId()) return epoch === this.#joinedEpoch && dialResult === "refused";
    const localResult = listenAddress === undefined ? undefined : await this.#fetchGreeting(listenAddress, node);
    localResult?.socket?.destroy();
    return ["refused", "other"].includes(localResult?.kind ?? dialResult);
  }

  #recordFailure(epoch: number, leader: LeaderAddress, reason: string, hint: string): KronError {
    const nowMs = this.#deps.clock.monotonicMs();
    const message = `Cannot reach the leader at ${formatAddress(leader)}: ${reason}`;
    const error = new KronError("KRON_UNREACHABLE", message, { hint });
    this.#failure = { epoch, sinceMs: this.#failure?.sinceMs ?? nowMs, reason, error };
    if (nowMs - this.#failure.sinceMs > warnAfterMs) this.#warnOnce({ code: error.code, hint }, message);
    return error;
  }

  #warnIfSchemaShared({ application: theirs }: Greeting): void {
    const ours = this.#deps.logger && applicationName(this.#settings);
    if (ours === undefined || theirs === undefined || ours === theirs) return;
    const message = `The apps "${ours}" and "${theirs}" are both using schema ${this.table.schema}, so they share timers and tasks`;
    this.#warnOnce({ hint: twoApplicationsHint }, message);
  }

  #warnOnce(fields: object, message: string): void {
    if (!this.#loggedWarnings.has(message)) this.#deps.logger?.warn({ ...fields }, message);
    this.#loggedWarnings.add(message);
  }

  /** Closes the database connections and removes the directory. */
  async close(): Promise<void> {
    this.stopServing();
    await this.#standby?.close();
    await this.table.database.close();
    const directory = this.#directory;
    if (directory !== undefined) ignoreErrors(() => rmSync(directory, { recursive: true, force: true }));
  }
}

/** The result of dialing a leader's address. */
type DialResult =
  | { readonly kind: "greeted"; readonly socket: Socket; readonly greeting: Greeting }
  | { readonly kind: "refused" | "other" | "failed"; readonly socket?: undefined; readonly reason: string };

/** The hint for a process that may be sharing its schema by accident. */
export const twoApplicationsHint =
  "Give each app its own schema with store.schema. If they're the same app, set the same store.application in all of its processes";

/** The error for a database that Kron hasn't been set up in. */
export function noTablesError(schema: string): KronError {
  return new KronError("KRON_STORE_UNUSABLE", `No Kron tables found in schema ${schema}`, {
    hint: "Start your app or run `kron store migrate` to create them, or choose another schema with ?kron_schema= in the URL",
  });
}

/**
 * Returns a string that distinguishes these tables from any copy of them. A disk-level copy keeps every OID, but its server has a different
 * start time. The string therefore changes on every server restart, and must be read again for each comparison. Rejects with
 * `KRON_STORE_FAILED`.
 */
async function identifyDatabase({ database, schema }: LogTable): Promise<string> {
  const table = `"${schema}".head`;
  const text = `select concat_ws(' ', extract(epoch from pg_postmaster_start_time()), oid, '${table}'::regclass::oid) as identity
    from pg_database where datname = current_database() and ${requirePrimarySql(table)}`;
  return String((await database.query(text).catch(throwStoreError)).rows[0]?.identity);
}

function networkHint({ host, port, machine, listenAddress }: LeaderAddress): string {
  if (listenAddress !== undefined) {
    return `That address is the leader's store.advertise option. Make sure it routes to ${formatAddress(listenAddress)}, where the leader is listening, and isn't blocked by a firewall`;
  }
  const advice =
    'Set store.listen in each process, for example to "0.0.0.0:7381", and set store.advertise if other processes reach it at a different address';
  if (isLoopback(host) && machine !== machineId()) {
    return `The leader is on another machine and connects to the database through ${host}, probably via a sidecar proxy. ${advice}`;
  }
  return `The leader may be suspended, or a firewall may be blocking port ${port}. ${advice}. Then open that port between the processes`;
}

/** The `application` option, or else the name in the program's `package.json`. */
function applicationName({ application }: StoreSettings): string | undefined {
  let name = application;
  // For a binary such as `next`, use the package that installed it.
  let directory = process.argv[1]?.split(`${sep}node_modules${sep}`)[0] ?? process.cwd();
  for (; name === undefined && directory !== dirname(directory); directory = dirname(directory)) {
    ignoreErrors(() => {
      name = JSON.parse(readFileSync(join(directory, "package.json"), "utf8")).name;
    });
  }
  return name;
}

function machineId(): string {
  return `${readBootId()} ${namespaceOf("net")}`;
}

/** Creates a private directory, and removes any left behind by killed processes. */
function createDirectory(): string {
  const { pid, startTicks } = identifyProcess(process.pid);
  ignoreErrors(removeAbandoned);
  try {
    return mkdtempSync(join(scratchDirectory(), `${directoryPrefix}${pid}-${startTicks}-`));
  } catch (cause) {
    const message = `Cannot write to the temp directory ${scratchDirectory()}: ${codeOf(cause)}`;
    const hint =
      "Mount a writable volume there, such as an emptyDir, or point TMPDIR somewhere else. It doesn't need to be persistent";
    throw new KronError("KRON_DIR_UNUSABLE", message, { cause, hint });
  }
}

function removeAbandoned(): void {
  for (const name of readdirSync(scratchDirectory())) {
    if (!name.startsWith(directoryPrefix)) continue;
    const [pid, startTicks] = name.slice(directoryPrefix.length).split("-").map(Number);
    if (pid === undefined || startTicks === undefined || isStillRunning({ pid, startTicks })) continue;
    ignoreErrors(() => rmSync(join(scratchDirectory(), name), { recursive: true, force: true }));
  }
}
