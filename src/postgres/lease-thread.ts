/**
 * Keeps the leases of a process while its main thread computes. Without this, a long callback would end the lease, its result would be
 * refused, and the next owner would do the same.
 *
 * The thread loads the driver and connects only when the main thread is late. It gives a lease up when the main
 * thread has not renewed it for `leasesMax` lengths of the lease, as no run begins on any machine meanwhile.
 *
 * A thread cannot call the functions of an application's pool, so it may fail to reach the database. Then it also listens on a port.
 * Other processes ask there before they end a lease of this one, and renew it if the process computes. A frozen process does not answer.
 */

import { once } from "node:events";
import { Worker } from "node:worker_threads";
import type { NetworkAddress } from "../core/options/option-reader.ts";
import { dialSecure, keyOf } from "../ipc/secure-socket.ts";
import type { CancelWait, Clock, Logger } from "../ports.ts";
import type { Database } from "./database.ts";
import type { LeaderLease } from "./leader-lease.ts";

const leasesMax = 30;
/** How often the event loop notes the time for a thread that listens. */
const turnMs = 1_000;
const answerMs = 2_000;
/** The thread's program can't import `UnauthenticatedConnections`, so it enforces simpler limits of its own. */
const maxConnections = 512;
const maxConnectionsPerAddress = 32;

/** What a thread says on its port. */
interface ThreadAnswer {
  readonly isComputing: boolean;
  /** Of the owners whose leases it would renew now, or a moment ago: the main thread needs that time to renew them itself. */
  readonly epochs: readonly number[];
}

/** The program of the thread. It is text, so that it is there also in an application that was bundled. `times`: see `LeaderLease`. */
const program = `
const { parentPort, workerData: { connection, turn } } = require("node:worker_threads");
const ignore = () => undefined;
const monotonicMs = () => Number(process.hrtime.bigint()) / 1e6;
const wantedUntilMs = new Map();
let pool;

function openPool() {
  const { driver, options, password } = connection;
  const secret = password && { password: () => Buffer.from(password).toString().split("\\0")[0] };
  const { Pool } = require(driver);
  return new Pool({ ...options, ...secret, max: 1 }).on("error", ignore).on("connect", (client) => client.on("error", ignore));
}

async function keep({ text, epoch, leaseMs, times }) {
  for (;;) {
    const nowMs = monotonicMs();
    const lateMs = nowMs - times[0];
    if (lateMs > leaseMs * ${leasesMax}) return;
    if (lateMs > leaseMs * 0.4) wantedUntilMs.set(epoch, nowMs + leaseMs / 2);
    if (connection !== undefined && Math.min(lateMs, nowMs - times[1]) > leaseMs * 0.4) {
      pool ??= openPool();
      const answer = await pool.query(text, [epoch, 0]).catch(ignore);
      if (answer?.rowCount === 0) return;
      if (answer !== undefined) times[1] = nowMs;
      if (answer !== undefined && lateMs > leaseMs) parentPort.postMessage("busy");
    }
    await new Promise((resolve) => setTimeout(resolve, leaseMs / 10));
  }
}

function answer(socket) {
  const nowMs = monotonicMs();
  const epochs = [...wantedUntilMs.keys()].filter((epoch) => wantedUntilMs.get(epoch) > nowMs);
  socket.on("error", ignore).write(JSON.stringify({ isComputing: nowMs - turn[0] > ${2 * turnMs}, epochs }) + "\\n");
  socket.destroySoon();
  if (epochs.length > 0) parentPort.postMessage("busy");
}

function listen({ host, key }) {
  const server = require("node:tls").createServer({ pskCallback: () => key }, answer);
  const open = new Set();
  server.maxConnections = ${maxConnections};
  server.on("connection", (socket) => {
    const fromAddress = [...open].filter((other) => other.remoteAddress === socket.remoteAddress);
    if (fromAddress.length >= ${maxConnectionsPerAddress}) drop(fromAddress[0]);
    const timeout = setTimeout(drop, ${answerMs}, socket);
    open.add(socket.on("close", () => {
      clearTimeout(timeout);
      open.delete(socket);
    }));
  });
  function drop(socket) {
    open.delete(socket);
    socket.destroy();
  }
  server.listen({ host, port: 0, exclusive: true }, () => parentPort.postMessage(server.address()));
}

parentPort.on("message", (message) => {
  if (message.key !== undefined) listen(message);
  else keep(message).finally(() => wantedUntilMs.delete(message.epoch));
});
`;

/** The thread of one store. It begins with the first lease, or with `listen`. */
export class LeaseThread {
  readonly #database: Database;
  readonly #clock: Clock;
  readonly #logger: Logger;
  /** When the event loop last turned, on the monotonic clock. */
  readonly #turn = new Float64Array(new SharedArrayBuffer(8));
  #worker: Worker | undefined;
  #isOver = false;
  #hasWarned = false;
  #cancelTurn: CancelWait | undefined;

  constructor(database: Database, clock: Clock, logger: Logger) {
    this.#database = database;
    this.#clock = clock;
    this.#logger = logger;
  }

  /** Renews `lease` when the main thread does not, until it is lost or closed. */
  keep(lease: LeaderLease): void {
    this.#send(lease.forThread());
  }

  /** Answers `askThread` on a free port of `host`. Resolves with the address; with undefined, after a warning, if that fails. */
  async listen(host: string, secret: Uint8Array): Promise<NetworkAddress | undefined> {
    this.#noteTurn();
    const worker = this.#send({ host, key: keyOf(secret) });
    // The start of the application may wait for nothing else.
    worker?.ref();
    const [found] = (await (worker && once(worker, "message").catch(() => undefined))) ?? [];
    worker?.unref();
    return found && { host: found.address, port: found.port };
  }

  /** Ends the thread. */
  async close(): Promise<void> {
    this.#isOver = true;
    this.#cancelTurn?.();
    await this.#worker?.terminate();
  }

  #noteTurn(): void {
    this.#turn[0] = this.#clock.monotonicMs();
    this.#cancelTurn = this.#clock.wakeAfter(turnMs, () => this.#noteTurn(), false);
  }

  #send(message: object): Worker | undefined {
    try {
      if (this.#isOver) return undefined;
      this.#worker ??= this.#start();
      this.#worker.postMessage(message);
      return this.#worker;
    } catch (error) {
      this.#fail(error);
      return undefined;
    }
  }

  #start(): Worker {
    const workerData = { connection: this.#database.forThread(), turn: this.#turn };
    // Without the application's `--import` and `--require` options.
    const worker = new Worker(program, { eval: true, name: "kron-lease", execArgv: [], workerData });
    worker.on("error", (error) => this.#fail(error)).on("message", (message) => message === "busy" && this.#warn());
    worker.unref();
    return worker;
  }

  #warn(): void {
    if (this.#hasWarned) return;
    this.#hasWarned = true;
    const hint = "Give work that computes for long to a module, which runs in a thread";
    this.#logger.warn(
      { hint },
      "This process was busy for longer than its lease; meanwhile no run began in any process",
    );
  }

  #fail(err: unknown): void {
    if (this.#isOver) return;
    void this.close();
    const hint = "Give the store a url, or let no callback compute for longer than store.lease";
    this.#logger.warn({ err, hint }, "No thread can renew the lease while a callback computes");
  }
}

/** Asks the thread of another process whether that computes. Undefined if it does not answer. */
export function askThread(
  address: NetworkAddress,
  secret: Uint8Array,
  clock: Clock,
): Promise<ThreadAnswer | undefined> {
  return dialSecure(address, secret, clock, answerMs).then(
    ({ socket, greeting }) => {
      socket.destroy();
      // Another process of the store may have the port by now, and sends its greeting.
      return { isComputing: false, epochs: [], ...JSON.parse(greeting) } as ThreadAnswer;
    },
    () => undefined,
  );
}
