/**
 * Renews the leases of an owner while its main thread computes. Without this, a long callback would end the lease, its result would be
 * refused, and the next owner would do the same.
 *
 * One thread serves all spaces. It loads the driver and connects only when the main thread is late. It gives a lease up when the main
 * thread has not renewed it for `leasesMax` lengths of the lease, as no run begins on any machine meanwhile.
 */

import { Worker } from "node:worker_threads";
import type { CancelWait, Clock, Logger } from "../ports.ts";
import type { Database } from "./database.ts";
import type { OwnerLease } from "./space.ts";

const leasesMax = 30;
/** A password may be a token that expires. */
const passwordMs = 60_000;

/** The program of the thread. It is text, so that it is there also in an application that was bundled. `times`: see `OwnerLease`. */
const program = `
const { parentPort } = require("node:worker_threads");
const ignore = () => undefined;
let connection;
let pool;

function openPool() {
  const { Pool } = require(connection.driver);
  return new Pool({ ...connection.options, max: 1 }).on("error", ignore).on("connect", (client) => client.on("error", ignore));
}

async function keep({ text, values, leaseMs, times }) {
  for (;;) {
    const nowMs = Number(process.hrtime.bigint()) / 1e6;
    const lateMs = nowMs - times[0];
    if (lateMs > leaseMs * ${leasesMax}) return;
    if (connection !== undefined && Math.min(lateMs, nowMs - times[1]) > leaseMs * 0.4) {
      pool ??= openPool();
      const answer = await pool.query(text, values).catch(ignore);
      if (answer?.rowCount === 0) return;
      if (answer !== undefined) times[1] = nowMs;
      if (answer !== undefined && lateMs > leaseMs) parentPort.postMessage(lateMs);
    }
    await new Promise((resolve) => setTimeout(resolve, leaseMs / 10));
  }
}

parentPort.on("message", (message) => {
  if (message.times !== undefined) return void keep(message);
  pool?.end().catch(ignore);
  [connection, pool] = [message, undefined];
});
`;

/** The thread of one store. It begins with the first lease. */
export class LeaseThread {
  readonly #database: Database;
  readonly #clock: Clock;
  readonly #logger: Logger;
  #worker: Worker | undefined;
  #isOver = false;
  #hasWarned = false;
  #cancelWait: CancelWait | undefined;

  constructor(database: Database, clock: Clock, logger: Logger) {
    this.#database = database;
    this.#clock = clock;
    this.#logger = logger;
  }

  /** Renews `lease` when the main thread does not, until it is lost or closed. */
  keep(lease: OwnerLease): void {
    if (this.#isOver) return;
    try {
      this.#worker ??= this.#start();
      this.#worker.postMessage(lease.forThread());
    } catch (error) {
      this.#fail(error);
    }
  }

  /** Ends the thread. */
  async close(): Promise<void> {
    this.#isOver = true;
    this.#cancelWait?.();
    await this.#worker?.terminate();
  }

  #start(): Worker {
    const connection = this.#database.forThread();
    // Without the application's `--import` and `--require` options.
    const worker = new Worker(program, { eval: true, name: "kron-lease", execArgv: [] });
    worker.on("error", (error) => this.#fail(error)).on("message", () => this.#warn());
    worker.unref();
    const send = async (): Promise<void> => {
      const { password } = connection.options;
      if (typeof password !== "function") return worker.postMessage(connection);
      if (this.#isOver) return;
      this.#cancelWait = this.#clock.wakeAfter(passwordMs, () => void send().catch(() => undefined), false);
      worker.postMessage({ ...connection, options: { ...connection.options, password: await password() } });
    };
    send().catch((error: unknown) => this.#fail(error));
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
