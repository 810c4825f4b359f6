/**
 * The deployment modes that the lifecycle sequences run in. All of their nodes live in this process, so that they can
 * share a clock.
 */

import { renameSync, rmSync } from "node:fs";
import { quiet } from "../../scripts/harness/quiet.ts";
import { Kron, type KronOptions } from "../../src/index.ts";
import { VirtualClock } from "../../src/testing.ts";
import { copyDirectory } from "../support/copy-directory.ts";
import { allowNeededResults } from "../support/erasure-leftovers.ts";
import { freshDirectory } from "../support/runtimes.ts";
import { checkWithDoctor } from "../torture/doctor-check.ts";
import { type Api, task } from "./driver.ts";
import { type Handlers, tickMs } from "./ledger.ts";

/** How a fault interrupted the running attempts, or undefined if they're still running. */
export type Interruption = "stop" | "crash" | undefined;

/** A running Kron, in any mode. */
export interface Deployment {
  /** When the first tick starts. Always a whole minute. */
  readonly zeroMs: number;
  /** Whether a handler can ignore its signal for as long as its `grace` option allows. */
  readonly canHang: boolean;
  /** Whether an app runs the jobs in real time, so that it may prefetch some. */
  readonly canPrefetch?: boolean;
  readonly api: Api;
  start(handlers: Handlers): Promise<void>;
  /** Moves the clock forward by one tick. */
  advance(): Promise<void>;
  /** Resolves once Kron is idle. Only available with a virtual clock. */
  settle?(): Promise<void>;
  /** Restarts the process that runs the handlers. */
  restart(): Promise<Interruption>;
  /** Restarts the leader without letting it write anything more. On PostgreSQL, drops every connection instead. */
  crash(): Promise<Interruption>;
  /**
   * Replaces the leader gracefully. On PostgreSQL, restarts the replica without the handler, which may not be the
   * leader.
   */
  failover(): Promise<Interruption>;
  stop(): Promise<void>;
  /** Returns the problems that `kron doctor` finds after `stop`. */
  doctor(): Promise<string[]>;
}

/** Handlers wait for the test, so this clock doesn't wait for them, beyond the turns that it takes to replay their steps. */
class ImpatientClock extends VirtualClock {
  constructor() {
    super(undefined, { workTimeout: 0, idleTurns: 10 });
  }

  override watch(start: () => void): () => boolean {
    start();
    return () => true;
  }
}

/** One process on a virtual clock. */
export class Embedded implements Deployment {
  readonly #clock = new ImpatientClock();
  readonly #dataDir = freshDirectory();
  readonly zeroMs = this.#clock.nowMs();
  readonly canHang = true;
  #app: App | undefined;

  get api(): Api {
    return (this.#app as App).kron;
  }

  async start(handlers: Handlers): Promise<void> {
    this.#app = new App({ dataDir: this.#dataDir, clock: this.#clock, ipc: false }, handlers);
    await this.#app.start();
    // The model assumes that "now" is never the first millisecond of a tick, which is where every `at` falls.
    await this.settle();
  }

  advance(): Promise<void> {
    return this.#clock.advance(tickMs);
  }

  /**
   * Leaves enough time for a few attempts in a row to time out, but too little for a crash suspect's probation to end
   * in 100 steps.
   */
  settle(): Promise<void> {
    return this.#clock.advance("500ms");
  }

  async restart(): Promise<Interruption> {
    await this.stop();
    await this.#app?.start();
    return "stop";
  }

  async crash(): Promise<Interruption> {
    await stopAsIfKilled(this.#dataDir, () => this.stop());
    await this.#app?.start();
    return "crash";
  }

  /** There's no other process to fail over to, so this tests recovery from a snapshot instead. */
  async failover(): Promise<Interruption> {
    await this.#app?.kron.checkpoint().catch(allowNeededResults);
    return this.crash();
  }

  async stop(): Promise<void> {
    await this.#app?.stop();
  }

  doctor(): Promise<string[]> {
    return checkDirectory(this.#dataDir);
  }
}

/** An app that can be restarted. It only has the handler if it's given `handlers`. */
export class App {
  readonly #options: KronOptions;
  readonly #handlers: Handlers | undefined;
  #kron: Kron | undefined;

  constructor(options: KronOptions, handlers?: Handlers) {
    this.#options = options;
    this.#handlers = handlers;
  }

  get kron(): Kron {
    return this.#kron as Kron;
  }

  async start(options: { readonly attach?: boolean } = {}): Promise<void> {
    this.#kron = new Kron({ logger: quiet, snapshot: "file", ...this.#options });
    if (this.#handlers !== undefined) this.#kron.task(task, this.#handlers.handler);
    await this.#handlers?.declare?.(this.#kron, this.#options.clock?.nowMs() ?? Date.now());
    await this.#kron.start(options);
  }

  async stop(): Promise<void> {
    const stop = async (): Promise<void> => this.#kron?.shutdown({ drain: 0 });
    await (this.#handlers?.whileStopping(stop) ?? stop());
  }
}

/** Calls `stop`, then reverts the directory to what it held beforehand, which is what `kill -9` would have left. */
export async function stopAsIfKilled(dataDir: string, stop: () => Promise<void>): Promise<void> {
  const copy = freshDirectory();
  copyDirectory(dataDir, copy);
  await stop();
  rmSync(dataDir, { recursive: true });
  renameSync(copy, dataDir);
}

/** Returns the problems that `kron doctor` finds in a data directory. */
export function checkDirectory(dataDir: string): Promise<string[]> {
  return checkWithDoctor(
    ["--data-dir", dataDir],
    { mayBeEmpty: false, mayHaveFailedSync: false, isSettled: false },
    true,
  );
}
