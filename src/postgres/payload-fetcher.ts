/**
 * Fetches payload files from the database (see `tables/payload-rows.ts`), without ever costing the leader its lease.
 *
 * Starts and bulk changes await their files, which arrive one part at a time, so a renewal never queues behind much.
 * `apply` can't await. If it needs a file, the engine's thread blocks while another runs the statements, and renews the
 * lease between them.
 */

import { MessageChannel, type MessagePort, receiveMessageOnPort, Worker } from "node:worker_threads";
import { minEngineConnections } from "../config/store-options.ts";
import type { RemoteFiles } from "../core/state/timers/payload-files.ts";
import type { PgResult } from "../ports.ts";
import { leaveDeletedDirectory, packageFile } from "../system/process/package-files.ts";
import type { Query, ThreadConnection } from "./database.ts";
import type { PayloadResponse, PayloadThreadData } from "./payload-thread.ts";
import type { LogTable } from "./tables/log-table.ts";
import { partBytes, queryOf } from "./tables/snapshots.ts";

const blockTimeoutMs = 4_000;

/**
 * The stores whose thread has failed. It needs a connection of its own, which the server may never grant, so later loads
 * do without it.
 */
const failedTables = new WeakSet<LogTable>();

interface Thread {
  readonly worker: Worker;
  readonly port: MessagePort;
  readonly isDone: Int32Array;
}

/** Implements `RemoteFiles`. It only starts its thread once it has to block. */
export class PayloadFetcher implements RemoteFiles {
  readonly sizes: ReadonlyMap<number, number>;
  readonly checksums = new Map<number, number>();
  readonly #table: LogTable;
  readonly #query: Query;
  readonly #selectPart: string;
  #lastFetch: Promise<void> = Promise.resolve();
  #thread: Thread | undefined;
  #isClosed = false;

  constructor(table: LogTable, sizes: ReadonlyMap<number, number>, query = queryOf(table)) {
    this.sizes = sizes;
    this.#table = table;
    this.#query = query;
    this.#selectPart = `select pg_catalog.substr(bytes, $2::int + 1, ${partBytes}) as bytes
      from "${table.schema}".snapshot where epoch = $1 and number = 0`;
  }

  /** Sets aside a connection for `fetchBlocking`, and returns whether that's expected to work. */
  prepareToBlock(): boolean {
    const { database } = this.#table;
    if (database.hasHooks || failedTables.has(this.#table)) return false;
    return (
      threadEntry() !== undefined && database.forThread() !== undefined && database.lendConnection(minEngineConnections)
    );
  }

  fetch(file: number): Promise<Uint8Array | undefined> {
    const fetched = this.#lastFetch.then(async () => {
      const parts: PgResult[] = [];
      for (const position of this.#positionsOf(file)) {
        if (this.#isClosed) throw new Error("the state has been closed");
        parts.push(await this.#query(this.#selectPart, [file, position]));
      }
      return joinParts(parts);
    });

    const ignore = (): void => undefined;
    this.#lastFetch = fetched.then(ignore, ignore);
    return fetched;
  }

  fetchBlocking(file: number): Uint8Array | undefined {
    const parts = this.#positionsOf(file).map((position) => {
      this.#table.lease?.renewBlocking(this.#queryBlocking);
      return this.#queryBlocking(this.#selectPart, [file, position]);
    });
    return joinParts(parts);
  }

  close(): void {
    this.#isClosed = true;
    this.#stopThread();
  }

  #positionsOf(file: number): number[] {
    return Array.from({ length: Math.ceil((this.sizes.get(file) ?? 0) / partBytes) }, (_, part) => part * partBytes);
  }

  readonly #queryBlocking = (text: string, values: readonly unknown[]): PgResult => {
    failedTables.add(this.#table);
    this.#thread ??= startThread(this.#table.database.forThread() as ThreadConnection);
    const { port, isDone } = this.#thread;

    Atomics.store(isDone, 0, 0);
    port.postMessage([text, values]);
    // The previous response's notification may only arrive now.
    while (Atomics.wait(isDone, 0, 0, blockTimeoutMs) === "ok");
    const isTimedOut = Atomics.load(isDone, 0) === 0;

    const response: PayloadResponse | undefined = isTimedOut ? undefined : receiveMessageOnPort(port)?.message;
    if (typeof response === "object") {
      failedTables.delete(this.#table);
      return response;
    }

    // A late response must not pass for the next one.
    this.#stopThread();
    throw new Error(`the database failed: ${response ?? "it didn't respond"}`);
  };

  #stopThread(): void {
    void this.#thread?.worker.terminate();
    this.#thread?.port.close();
    this.#thread = undefined;
  }
}

function joinParts(results: readonly PgResult[]): Uint8Array | undefined {
  const parts = results.map(({ rows }) => rows[0]?.bytes);
  return parts.every((part) => part instanceof Uint8Array) ? Buffer.concat(parts) : undefined;
}

function threadEntry(): string | undefined {
  return packageFile("./payload-thread.js", () => import.meta.url);
}

function startThread(connection: ThreadConnection): Thread {
  const { port1: port, port2 } = new MessageChannel();
  const isDone = new Int32Array(new SharedArrayBuffer(4));
  const workerData: PayloadThreadData = { connection, port: port2, isDone };

  leaveDeletedDirectory();
  const options = { name: "kron-payloads", workerData, transferList: [port2], execArgv: [] };
  const worker = new Worker(threadEntry() as string, options);
  // The statement that's waiting for it times out.
  worker.on("error", () => undefined).unref();
  return { worker, port, isDone };
}
