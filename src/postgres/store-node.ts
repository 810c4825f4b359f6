/**
 * One of the processes that share a store. One of them owns the log and has the engine. The others are attached to it, as on a single
 * machine, and take over when it has ended.
 *
 *     owner       an engine over `PostgresJournal`; accepts the others over the network
 *     the others  find its address in the database, watch its lease, and try to take the space when that has expired
 *
 * Both need a directory: for the socket and snapshots of the owner, or for the files with the owner's address. It belongs to this process
 * alone, and is not needed after its end.
 */

import { createHash } from "node:crypto";
import { mkdtempSync, readdirSync, rmSync } from "node:fs";
import { connect } from "node:net";
import { hostname, tmpdir } from "node:os";
import { join } from "node:path";
import type { LockRuntimeJournal } from "../cluster/runtime-journal.ts";
import type { StoreSettings } from "../config/store-options.ts";
import { codeOf, KronError } from "../core/errors.ts";
import { portFileContent, portName } from "../ipc/endpoint.ts";
import { writePrivateFile, writeToken } from "../ipc/private-files.ts";
import { namespaceOf, processSpace } from "../ipc/process-space.ts";
import type { IpcServer } from "../ipc/server.ts";
import { quietly } from "../journal/files.ts";
import { isThere, markProcess, type ProcessMark, readBootId } from "../journal/lock.ts";
import type { CancelWait, Clock, Random } from "../ports.ts";
import { Database } from "./database.ts";
import { NodeListener } from "./node-listener.ts";
import { PostgresJournal } from "./postgres-journal.ts";
import { migrate, readSecret } from "./schema.ts";
import { type Lease, Space } from "./space.ts";

/** The parts that a node needs besides its settings. */
export interface StoreNodeTools {
  /** The real clock, even if timers use a virtual one. */
  readonly clock: Clock;
  readonly random: Random;
  /** Whether to refuse a database without tables instead of creating them. */
  readonly isNewRefused?: boolean;
}

/** The address of an owner, as in `space.address`. */
interface OwnerAddress {
  readonly host: string;
  readonly port: number;
  /** Identifies the machine, or the container if it has its own network. */
  readonly machine: string;
}

/** What is there in its place while the owner starts. */
interface StartingOwner extends ProcessMark {
  /** Where this is the number of the process. */
  readonly processes: string;
}

const probeMs = 1_000;
/** Machines and containers may share the folder for temporary files, and may use the same process ids. */
const directoryPrefix = `kron-node-${createHash("sha256")
  .update(`${hostname()} ${namespaceOf("pid")}`)
  .digest("hex")
  .slice(0, 12)}-`;

/** This process as a node of the store. */
export class StoreNode {
  /** A private directory of this process. */
  readonly directory: string;
  readonly space: Space;
  readonly #settings: StoreSettings;
  readonly #tools: StoreNodeTools;
  readonly #secret: Uint8Array;
  readonly #listener: NodeListener;
  /** To be closed with this node; undefined if it belongs to another one. */
  readonly #database: Database | undefined;
  /** Of the log that this process opened last. */
  #lease: Lease | undefined;
  /** The last owner that this process was connected to. */
  #joinedEpoch = 0;
  #isClosed = false;
  #cancelWatch: CancelWait = () => undefined;

  private constructor(
    settings: StoreSettings,
    tools: StoreNodeTools,
    space: Space,
    secret: Uint8Array,
    main?: StoreNode,
  ) {
    this.#settings = settings;
    this.#tools = tools;
    this.space = space;
    this.#secret = secret;
    this.#database = main === undefined ? space.database : undefined;
    this.#listener = main === undefined ? new NodeListener(settings.listen, secret) : main.#listener;
    removeAbandoned();
    const { pid, startTicks } = markProcess(process.pid);
    this.directory = mkdtempSync(join(tmpdir(), `${directoryPrefix}${pid}-${startTicks}-`));
    writeToken(this.directory, secret);
  }

  /**
   * Connects to the database, and creates missing tables. Rejects with `KRON_STORE_FAILED` and `KRON_STORE_UNUSABLE`.
   */
  static async open(settings: StoreSettings, tools: StoreNodeTools): Promise<StoreNode> {
    const database = Database.open(settings.place);
    try {
      const { schema, leaseMs } = settings;
      const secret = await (tools.isNewRefused ? readSecret(database, schema) : migrate(database, settings, tools));
      if (secret === undefined) throw noTables(schema);
      return new StoreNode(settings, tools, new Space(database, schema, leaseMs), secret);
    } catch (error) {
      await database.close();
      throw error;
    }
  }

  /** This process as a node of another space of the same store. The database of that space stays open. */
  beside(space: Space): StoreNode {
    return new StoreNode(this.#settings, this.#tools, space, this.#secret, this);
  }

  /** Where the log is, for commands; undefined if only the application can connect to the database. */
  get log(): { readonly url: string; readonly schema: string; readonly space: number } | undefined {
    const { place, schema } = this.#settings;
    return typeof place === "string" ? { url: place, schema, space: this.space.id } : undefined;
  }

  /** Locks the log if no other node owns it. Rejects as `PostgresJournal.lock` does. */
  readonly lockJournal: LockRuntimeJournal = async (options) => {
    this.#cancelWatch();
    quietly(() => rmSync(join(this.directory, portName), { force: true }));
    const journal = await PostgresJournal.lock(this.space, await this.endedOwner(), options, startingOwner());
    this.#lease = journal.lease;
    return journal;
  };

  /** Calls `listener` once, when this process loses the log that it opened last; at once if it has already lost it. */
  onDeposed(listener: (error: KronError) => void): void {
    this.#lease?.onLost(listener);
  }

  /** Listens for other nodes, and publishes the address. Rejects with `KRON_LISTEN_FAILED` and `KRON_STORE_FAILED`. */
  async serve(server: IpcServer): Promise<void> {
    const { listen, advertise } = this.#settings;
    const { address: host, port } = await this.#listener.serve(this.space, server);
    const address: OwnerAddress = { ...(advertise ?? { host: listen?.host ?? host, port }), machine: machineId() };
    await this.space.publish(this.#lease?.epoch ?? 0, JSON.stringify(address));
  }

  /** Stops listening. */
  stopServing(): void {
    this.#listener.stop(this.space.id);
  }

  /**
   * Writes the address of the owner to the directory, for the next connection. Resolves with a function to call when
   * connected. `onGone` is called once, when the owner has lost its lease or was replaced. Rejects with
   * `KRON_UNREACHABLE` if there is no owner, or it is starting.
   */
  async locate(onGone: () => void): Promise<() => void> {
    this.#cancelWatch();
    const { epoch, address, isHeld } = await this.space.head();
    const owner = readOwner(address);
    if (!isHeld || owner === undefined || "pid" in owner) {
      throw new KronError("KRON_UNREACHABLE", "No node runs the timers of this store now", {
        hint: "Start the application; another process takes over within the lease",
      });
    }
    const { host, port } = owner;
    writePrivateFile(join(this.directory, portName), portFileContent(port, 0, host, this.space.id));
    this.#watch(epoch, onGone);
    return () => {
      this.#joinedEpoch = epoch;
    };
  }

  /**
   * The epoch of an owner whose process has ended, because nothing listens at its address any more. Then others need not wait for the end
   * of its lease. Undefined for an address that this process has never reached, as it may be unreachable.
   */
  async endedOwner(): Promise<number | undefined> {
    const { epoch, address, isHeld } = await this.space.head();
    const owner = readOwner(address);
    if (!isHeld || owner === undefined) return undefined;
    if ("pid" in owner) return owner.processes === processSpace() && !isThere(owner) ? epoch : undefined;
    const { host, port, machine } = owner;
    if (epoch !== this.#joinedEpoch && machine !== machineId()) return undefined;
    return (await isRefused({ host, port, timeout: probeMs })) ? epoch : undefined;
  }

  #watch(epoch: number, onGone: () => void): void {
    const check = async (): Promise<void> => {
      // If the database is away, the owner may still be there.
      const head = await this.space.head().catch(() => undefined);
      if (head !== undefined && (head.epoch !== epoch || !head.isHeld)) onGone();
      else if (!this.#isClosed) this.#watch(epoch, onGone);
    };
    this.#cancelWatch = this.#tools.clock.wakeAfter(Math.ceil(this.space.leaseMs / 4), () => void check(), false);
  }

  /** Closes the connections, and removes the directory. */
  async close(): Promise<void> {
    this.#isClosed = true;
    this.#cancelWatch();
    this.stopServing();
    await this.#database?.close();
    quietly(() => rmSync(this.directory, { recursive: true, force: true }));
  }
}

/** The error for a database without timers. */
export function noTables(schema: string): KronError {
  return new KronError("KRON_STORE_UNUSABLE", `The database has no tables of Kron in the schema ${schema}`, {
    hint: "Start the application, which makes them, or `kron store migrate`; or name another schema with ?kron_schema= in the URL",
  });
}

function isRefused(address: {
  readonly host: string;
  readonly port: number;
  readonly timeout: number;
}): Promise<boolean> {
  return new Promise((resolve) => {
    const socket = connect(address);
    const settle = (isSo: boolean): void => {
      socket.destroy();
      resolve(isSo);
    };
    socket.once("connect", () => settle(false));
    socket.once("timeout", () => settle(false));
    socket.once("error", (error) => settle(codeOf(error) === "ECONNREFUSED"));
  });
}

function readOwner(address: string | undefined): OwnerAddress | StartingOwner | undefined {
  return address === undefined ? undefined : (JSON.parse(address) as OwnerAddress | StartingOwner);
}

function startingOwner(): string {
  const owner: StartingOwner = { ...markProcess(process.pid), processes: processSpace() };
  return JSON.stringify(owner);
}

function machineId(): string {
  return `${readBootId()} ${namespaceOf("net")}`;
}

/** Removes the directories of processes that were killed. */
function removeAbandoned(): void {
  for (const name of readdirSync(tmpdir())) {
    if (!name.startsWith(directoryPrefix)) continue;
    const [pid, startTicks] = name.slice(directoryPrefix.length).split("-").map(Number);
    if (pid === undefined || startTicks === undefined || isThere({ pid, startTicks })) continue;
    quietly(() => rmSync(join(tmpdir(), name), { recursive: true, force: true }));
  }
}
