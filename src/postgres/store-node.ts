/**
 * One of the processes that share a store. One of them owns the log and has the engine. The others are attached to it, as on a single
 * machine, and take over when it has ended.
 *
 *     owner       listens, and then takes the log and publishes its address with one statement
 *     the others  find its address in the database, watch its lease, and try to take the log when that has expired
 *
 * A copy of the database has the same address and secret. So the owner greets each client with the database that it uses at that moment.
 *
 * A node has a temporary directory for the snapshots and the socket of its engine. Other nodes need nothing from it.
 */

import { createHash } from "node:crypto";
import { mkdtempSync, readdirSync, readFileSync, rmSync } from "node:fs";
import type { Socket } from "node:net";
import { hostname, tmpdir } from "node:os";
import { dirname, join, sep } from "node:path";
import type { StoreSettings } from "../config/store-options.ts";
import { addressText, type NetworkAddress } from "../core/options/option-parser.ts";
import type { LockRuntimeJournal } from "../history/runtime-journal.ts";
import { namespaceOf } from "../ipc/process-space.ts";
import { dialSecure } from "../ipc/secure-socket.ts";
import type { IpcServer } from "../ipc/server.ts";
import { prepareDirectory } from "../journal/fs/directory.ts";
import { quietly } from "../journal/fs/files.ts";
import { isThere, markProcess, readBootId } from "../journal/fs/lock.ts";
import type { Clock, Logger, Random } from "../ports.ts";
import { codeOf, isKronError, KronError, messageOf } from "../primitives/errors.ts";
import { randomId } from "../system/system.ts";
import { pause } from "../system/waiting.ts";
import { Database, onPrimary, type ThreadConnection, throwStoreError } from "./database.ts";
import { isLoopback, NodeListener } from "./node-listener.ts";
import { ownedError, PostgresJournal } from "./postgres-journal.ts";
import { ReadAhead } from "./standby.ts";
import type { LeaderLease } from "./tables/leader-lease.ts";
import { LogTable } from "./tables/log-table.ts";
import { migrate, readSecret } from "./tables/schema.ts";

/** The parts that a node needs besides its settings. */
export interface StoreNodeTools {
  /** The real clock, even if timers use a virtual one. */
  readonly clock: Clock;
  readonly random: Random;
  /** Only that of a runtime, not of a command. */
  readonly logger?: Logger;
  /** Keeps a lease alive while the event loop is blocked, until the returned function is called. Commands don't need it. */
  readonly startHeartbeat?: (lease: LeaderLease, connection: ThreadConnection | undefined) => () => void;
  /** Ends the wait for the database. */
  readonly signal?: AbortSignal;
  /** Whether to refuse a database without tables instead of creating them. */
  readonly isNewRefused?: boolean;
}

/** How another thread reaches the owner, as plain data. */
export interface OwnerRoute {
  readonly owner: NetworkAddress;
  readonly secret: Uint8Array;
  /** How it reads the address of a later owner; undefined if only this thread can connect to the database. */
  readonly lookup: (ThreadConnection & { readonly text: string }) | undefined;
}

/** An owner, as in `head.address`. */
interface Owner extends NetworkAddress {
  /** A random id of its process. */
  readonly node: string;
  /** Identifies the machine, or the container if it has its own network. */
  readonly machine: string;
  /** Where it listens, if it advertises another address. */
  readonly listens?: NetworkAddress;
}

/** What a node tells each client. */
interface Greeting {
  readonly node: string;
  /** See `identify`. Missing if the node cannot reach its database. */
  readonly database?: string;
  readonly application?: string;
  /** Whether a session follows. */
  readonly isServing: boolean;
}

interface Reached {
  readonly epoch: number;
  readonly owner: Owner;
  readonly socket: Socket;
}

interface Failure {
  readonly epoch: number;
  readonly sinceMs: number;
  readonly why: string;
  readonly error: KronError;
}

const dialMs = 5_000;
/** An owner that has ended is replaced sooner. */
const warnAfterMs = 3_000;
/** Another process of this machine may have the port because it is taking the log. */
const portMs = 500;
/** How long a command waits for an owner that starts or ends, and how often it looks. */
const servingWaitMs = 5_000;
const servingCheckMs = 100;
const notServing = "it starts or ends";
/** Machines and containers may share the folder for temporary files, and may use the same process ids. */
const directoryPrefix = `kron-node-${createHash("sha256")
  .update(`${hostname()} ${namespaceOf("pid")}`)
  .digest("hex")
  .slice(0, 12)}-`;

/** This process as a node of the store. */
export class StoreNode {
  readonly table: LogTable;
  #directory: string | undefined;
  readonly #settings: StoreSettings;
  readonly #tools: StoreNodeTools;
  readonly #id: string;
  readonly #secret: Uint8Array;
  readonly #listener: NodeListener;
  readonly #loggedWarnings = new Set<string>();
  /** Of the log that this process opened last. */
  #lease: LeaderLease | undefined;
  #readAhead: ReadAhead | undefined;
  /** The last owner that this process was connected to. */
  #joinedEpoch = 0;
  /** An owner whose lease does not count, as it has ended or uses another database. */
  #endedEpoch: number | undefined;
  /** The owner that cannot be reached. */
  #failure: Failure | undefined;

  private constructor(database: Database, secret: Uint8Array, settings: StoreSettings, tools: StoreNodeTools) {
    this.table = new LogTable(database, settings.schema, settings.leaseMs);
    this.#settings = settings;
    this.#tools = tools;
    this.#id = randomId(tools.random);
    this.#secret = secret;
    const introduce = async () => ({
      node: this.#id,
      application: applicationOf(settings),
      database: await identify(this.table).catch(() => undefined),
    });
    this.#listener = new NodeListener({ listen: settings.listen, database, secret, introduce });
  }

  /**
   * Connects to the database, and creates missing tables. Rejects with `KRON_STORE_FAILED`, `KRON_STORE_UNUSABLE` and `KRON_DIR_UNUSABLE`.
   */
  static async open(settings: StoreSettings, tools: StoreNodeTools): Promise<StoreNode> {
    const database = Database.openReserved(settings.place);
    try {
      const { schema } = settings;
      const find = () => (tools.isNewRefused ? readSecret(database, schema) : migrate(database, settings, tools));
      const secret = await database.whenThere(find, tools.signal);
      if (secret === undefined) throw noTables(schema);
      return new StoreNode(database, secret, settings, tools);
    } catch (error) {
      await database.close();
      throw error;
    }
  }

  /** A private directory of this process, created on first use. Throws `KRON_DIR_UNUSABLE`. */
  get directory(): string {
    this.#directory ??= makeDirectory();
    return this.#directory;
  }

  /** From now on this process reads the log ahead if the owner asks for that. Commands do not. */
  offerToRead(logger: Logger): ReadAhead {
    this.#readAhead = new ReadAhead({
      table: this.table,
      directory: this.directory,
      id: this.#id,
      clock: this.#tools.clock,
      logger,
    });
    return this.#readAhead;
  }

  /** Where the log is, for commands; undefined if only the application can connect to the database. */
  get log(): { readonly url: string; readonly schema: string } | undefined {
    const { place, schema } = this.#settings;
    return typeof place === "string" ? { url: place, schema } : undefined;
  }

  /**
   * Locks the log if no other node owns it, or `dial` has found that the owner has ended. Rejects as `PostgresJournal.lock` does, and with
   * `KRON_LISTEN_FAILED` and `KRON_DIR_UNUSABLE`.
   */
  readonly lockJournal: LockRuntimeJournal = async (options) => {
    await this.#requireFree();
    prepareDirectory(this.directory, options.disk);
    // While the directory is locked, its files come back if a program that cleans the folder removes them.
    const directoryLock = options.acquireLock?.(this.directory);
    let stopHeartbeat: (() => void) | undefined;
    const release = (): void => {
      stopHeartbeat?.();
      this.stopServing();
      directoryLock?.release();
    };
    try {
      const address = JSON.stringify(await this.#listen());
      const locked = await PostgresJournal.lock(this.table, this.#endedEpoch, options, address, this.#readAhead);
      const { lease, recover, abandon } = locked;
      this.#lease = lease;
      this.#failure = undefined;
      stopHeartbeat = this.#tools.startHeartbeat?.(lease, this.table.database.forThread());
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

  async #requireFree(): Promise<void> {
    const { epoch, isOwned } = await this.table.head();
    if (isOwned && epoch !== this.#endedEpoch) throw ownedError();
  }

  async #listen(): Promise<Owner> {
    const listens = await this.#listener.open().catch(async (error: unknown) => {
      if (!isKronError(error)) throwStoreError(error);
      await pause(this.#tools.clock, portMs);
      await this.#requireFree();
      throw error;
    });
    const { advertise } = this.#settings;
    const address = advertise === undefined ? listens : { ...advertise, listens };
    return { ...address, node: this.#id, machine: machineId() };
  }

  /** Calls `listener` once, when this process loses the log that it opened last; at once if it has already lost it. */
  onDeposed(listener: (error: KronError) => void): void {
    this.#lease?.onLost(listener);
  }

  /** Lets other nodes reach the engine. Without a server they never could, so the log is given up. */
  serve(server: IpcServer | undefined): void {
    const lease = this.#lease;
    if (server !== undefined) this.#listener.serve(server);
    // The pause is for the case that this process takes the log again, and fails again.
    else this.#tools.clock.wakeAfter(portMs, () => lease?.lose("Other processes cannot connect to this one"), false);
  }

  /** Stops listening. */
  stopServing(): void {
    this.#listener.stop();
  }

  /** Why calls cannot reach an owner now. */
  get unreachable(): KronError {
    return (
      this.#failure?.error ??
      new KronError("KRON_UNREACHABLE", "No process runs the timers of this store now", {
        hint: "Check that the database takes changes. A process takes over within the length of the lease; try again then",
      })
    );
  }

  /**
   * Connects to the owner. The connection is cut when the owner has lost its lease, or was replaced. Rejects with `KRON_UNREACHABLE` and
   * `KRON_STORE_FAILED`. Also returns what `dialSecure` needs for another connection.
   */
  async dial(): Promise<OwnerRoute & { readonly socket: Socket }> {
    const found = await this.#reach();
    if (found === undefined) throw this.unreachable;
    this.#joinedEpoch = found.epoch;
    const { epoch, socket } = found;
    this.#watchLeader(epoch, socket);
    const { host, port } = found.owner;
    const { database, schema } = this.table;
    const connection = database.forThread();
    const lookup = connection && { ...connection, text: `select address from "${schema}".head` };
    return { socket, owner: { host, port }, secret: this.#secret, lookup };
  }

  /** Polls the database while `socket` is open, and destroys it once the leader of `epoch` has lost its lease or been replaced. */
  #watchLeader(epoch: number, socket: Socket): void {
    const check = async (): Promise<void> => {
      if (socket.destroyed) return;
      // A database outage says nothing about the leader, so keep the connection.
      const head = await this.table.head().catch(() => undefined);
      if (head !== undefined && (head.epoch !== epoch || !head.isOwned)) socket.destroy();
      if (socket.destroyed) return;
      if (head !== undefined) this.#readAhead?.note(head.reader);
      this.#watchLeader(epoch, socket);
    };
    this.#tools.clock.wakeAfter(Math.ceil(this.table.leaseMs / 4), () => void check(), false);
  }

  /** Opens a connection to the leader for a command; undefined if there's no leader. Rejects as `dial` does. */
  async connectToLeader(): Promise<Socket | undefined> {
    return (await this.#reachWhenServing())?.socket;
  }

  /** As `#reach`, but it waits for an owner that starts or ends. */
  async #reachWhenServing(): Promise<Reached | undefined> {
    const { clock } = this.#tools;
    const untilMs = clock.monotonicMs() + servingWaitMs;
    for (let isFirst = true; ; isFirst = false) {
      try {
        const found = await this.#reach();
        // There is briefly no leader during a failover.
        if (found !== undefined || isFirst || clock.monotonicMs() >= untilMs) return found;
      } catch (error) {
        const isChanging = this.#failure?.why === notServing && this.#failure.error === error;
        if (!isChanging || clock.monotonicMs() >= untilMs) throw error;
      }
      await pause(clock, servingCheckMs);
    }
  }

  /** The epoch of an owner whose lease does not count. */
  async endedOwner(): Promise<number | undefined> {
    // An owner that cannot be reached may still be there.
    (await this.#reach().catch(() => undefined))?.socket.destroy();
    return this.#endedEpoch;
  }

  /** A connection to the owner; undefined if there is none, or it has ended. */
  async #reach(): Promise<Reached | undefined> {
    const { epoch, address, isOwned } = await this.table.head();
    if (!isOwned || address === undefined || epoch !== this.#failure?.epoch) this.#failure = undefined;
    if (!isOwned || address === undefined) return undefined;
    const owner = JSON.parse(address) as Owner;
    // This process has lost the answer when it took the log, or could not release it.
    const socket = owner.node === this.#id ? undefined : await this.#connect(epoch, owner);
    this.#failure = undefined;
    if (socket === undefined) this.#endedEpoch = epoch;
    return socket && { epoch, owner, socket };
  }

  /** Undefined if the owner has ended, or uses another database. */
  async #connect(epoch: number, owner: Owner): Promise<Socket | undefined> {
    const answer = await this.#greet(owner, owner.node);
    if (answer.socket === undefined) {
      if (await this.#hasEnded(epoch, owner, answer.kind)) return undefined;
      throw this.#noteFailure(epoch, owner, answer.why, networkHint(owner));
    }
    const { socket, greeting } = answer;
    try {
      const hint = "Try again in a moment";
      if (greeting.database === undefined) throw this.#noteFailure(epoch, owner, "it cannot use the database", hint);
      if (greeting.database !== (await identify(this.table))) {
        const copy = "This database is a copy of one that another process uses. Its timers now run here, too";
        this.#warnOnce({ original: addressText(owner) }, copy);
        socket.destroy();
        return undefined;
      }
      if (!greeting.isServing || socket.destroyed) throw this.#noteFailure(epoch, owner, notServing, hint);
      this.#compareApplications(greeting);
      return socket;
    } catch (error) {
      socket.destroy();
      throw error;
    }
  }

  async #greet(address: NetworkAddress, node: string): Promise<Answer> {
    try {
      const { socket, greeting: text } = await dialSecure(address, this.#secret, this.#tools.clock, dialMs);
      const greeting = JSON.parse(text) as Greeting;
      if (greeting.node === node) return { kind: "greeted", socket, greeting };
      socket.destroy();
      return { kind: "other", why: "another process answers there" };
    } catch (error) {
      const isRefused = isKronError(error) && codeOf(error.cause) === "ECONNREFUSED";
      return { kind: isRefused ? "refused" : "failed", why: messageOf(error) };
    }
  }

  /**
   * Whether the owner no longer listens, so that nobody need wait for the end of its lease. That can be known only at an address that is
   * right: on its own machine, or one that this process has reached it at.
   */
  async #hasEnded(epoch: number, { machine, listens, node }: Owner, found: Answer["kind"]): Promise<boolean> {
    if (machine !== machineId()) return epoch === this.#joinedEpoch && found === "refused";
    const here = listens === undefined ? undefined : await this.#greet(listens, node);
    here?.socket?.destroy();
    return ["refused", "other"].includes(here?.kind ?? found);
  }

  #noteFailure(epoch: number, owner: Owner, why: string, hint: string): KronError {
    const nowMs = this.#tools.clock.monotonicMs();
    const message = `The process that runs the timers cannot be reached at ${addressText(owner)}: ${why}`;
    const error = new KronError("KRON_UNREACHABLE", message, { hint });
    this.#failure = { epoch, sinceMs: this.#failure?.sinceMs ?? nowMs, why, error };
    if (nowMs - this.#failure.sinceMs > warnAfterMs) this.#warnOnce({ code: error.code, hint }, message);
    return error;
  }

  #compareApplications({ application: theirs }: Greeting): void {
    const own = this.#tools.logger && applicationOf(this.#settings);
    if (own === undefined || theirs === undefined || own === theirs) return;
    const message = `The applications "${own}" and "${theirs}" share the schema ${this.table.schema}, and so their timers and tasks`;
    this.#warnOnce({ hint: twoApplicationsHint }, message);
  }

  #warnOnce(fields: object, message: string): void {
    if (!this.#loggedWarnings.has(message)) this.#tools.logger?.warn({ ...fields }, message);
    this.#loggedWarnings.add(message);
  }

  /** Closes the database connections and removes the directory. */
  async close(): Promise<void> {
    this.stopServing();
    await this.#readAhead?.close();
    await this.table.database.close();
    const directory = this.#directory;
    if (directory !== undefined) quietly(() => rmSync(directory, { recursive: true, force: true }));
  }
}

/** What is found at the address of an owner. */
type Answer =
  | { readonly kind: "greeted"; readonly socket: Socket; readonly greeting: Greeting }
  | { readonly kind: "refused" | "other" | "failed"; readonly socket?: undefined; readonly why: string };

/** For a process that may share its schema by accident. */
export const twoApplicationsHint =
  "Give each application a schema of its own with store.schema. If they are one application, give all its processes the same store.application";

/** The error for a database without timers. */
export function noTables(schema: string): KronError {
  return new KronError("KRON_STORE_UNUSABLE", `The database has no tables of Kron in the schema ${schema}`, {
    hint: "Start the application, which makes them, or `kron store migrate`; or name another schema with ?kron_schema= in the URL",
  });
}

/**
 * A text that no copy of the tables has. A copy of the disk keeps all ids, but has a server that was started at another microsecond. So the
 * text changes with each start of the server, and must be read anew for each comparison. Rejects with `KRON_STORE_FAILED`.
 */
async function identify({ database, schema }: LogTable): Promise<string> {
  const table = `"${schema}".head`;
  const text = `select concat_ws(' ', extract(epoch from pg_postmaster_start_time()), oid, '${table}'::regclass::oid) as identity
    from pg_database where datname = current_database() and ${onPrimary(table)}`;
  return String((await database.query(text).catch(throwStoreError)).rows[0]?.identity);
}

function networkHint({ host, port, machine, listens }: Owner): string {
  if (listens !== undefined) {
    return `That is its option store.advertise. Make that address lead to ${addressText(listens)}, where it listens, and let it through the firewall`;
  }
  const options =
    'Give each process store.listen, such as "0.0.0.0:7381", and store.advertise if others reach it at another address';
  if (isLoopback(host) && machine !== machineId()) {
    return `It is on another machine, and reaches the database over ${host}, as with a sidecar. ${options}`;
  }
  return `It may be frozen, or a firewall may block port ${port}. ${options}. Then open that port between the processes`;
}

/** The option, or else the name in the `package.json` of the program. */
function applicationOf({ application }: StoreSettings): string | undefined {
  let name = application;
  // A program such as `next` belongs to the package that has installed it.
  let folder = process.argv[1]?.split(`${sep}node_modules${sep}`)[0] ?? process.cwd();
  for (; name === undefined && folder !== dirname(folder); folder = dirname(folder)) {
    quietly(() => {
      name = JSON.parse(readFileSync(join(folder, "package.json"), "utf8")).name;
    });
  }
  return name;
}

function machineId(): string {
  return `${readBootId()} ${namespaceOf("net")}`;
}

/** Makes a private directory, and removes those of processes that were killed. */
function makeDirectory(): string {
  const { pid, startTicks } = markProcess(process.pid);
  quietly(removeAbandoned);
  try {
    return mkdtempSync(join(tmpdir(), `${directoryPrefix}${pid}-${startTicks}-`));
  } catch (cause) {
    const message = `Expected a writable folder for temporary files at ${tmpdir()}, got ${codeOf(cause)}`;
    const hint =
      "Mount one there, such as a tmpfs or an emptyDir, or name another with TMPDIR. It need not outlast the process";
    throw new KronError("KRON_DIR_UNUSABLE", message, { cause, hint });
  }
}

function removeAbandoned(): void {
  for (const name of readdirSync(tmpdir())) {
    if (!name.startsWith(directoryPrefix)) continue;
    const [pid, startTicks] = name.slice(directoryPrefix.length).split("-").map(Number);
    if (pid === undefined || startTicks === undefined || isThere({ pid, startTicks })) continue;
    quietly(() => rmSync(join(tmpdir(), name), { recursive: true, force: true }));
  }
}
