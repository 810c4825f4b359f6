/**
 * The deployment modes with several processes. Here they're all objects in one process, so that they can share a clock
 * and a ledger.
 */

import { EventEmitter } from "node:events";
import { until } from "../../scripts/harness/deadline.ts";
import { freePort } from "../../scripts/harness/free-port.ts";
import { quiet } from "../../scripts/harness/quiet.ts";
import { Client, Worker } from "../../src/client.ts";
import { parseKronOptions } from "../../src/config/kron-options.ts";
import { type NodeFlags, parseNodeFlags } from "../../src/host/nodes/node-options.ts";
import { ServerNode } from "../../src/host/nodes/server-node.ts";
import type { StoreOptions } from "../../src/index.ts";
import type { Clock } from "../../src/ports.ts";
import { systemClock } from "../../src/system/system.ts";
import { freshDirectory } from "../support/runtimes.ts";
import { checkWithDoctor } from "../torture/doctor-check.ts";
import { App, checkDirectory, type Deployment, type Interruption, stopAsIfKilled } from "./deployments.ts";
import { type Api, task } from "./driver.ts";
import { type Handlers, tickMs } from "./ledger.ts";

const token = "shared-by-all-nodes";

/**
 * The real clock, except that its wall time can skip ahead. Leases and elections use monotonic time, so they aren't
 * affected.
 */
function createSkippingClock(): Clock & { readonly zeroMs: number; skip(): void } {
  const zeroMs = Date.UTC(2026, 0, 1);
  const listeners = new Set<() => void>();
  let offsetMs = zeroMs - Date.now();
  return {
    ...systemClock(),
    zeroMs,
    nowMs: () => Date.now() + offsetMs,
    // The time really passes, as on a suspended machine. Otherwise Kron would see a correction, and preserve delays.
    uptimeMs: () => Date.now() + offsetMs - zeroMs,
    // This marks the clock as virtual, so that a store doesn't replace it with the database's.
    onIdle: () => () => undefined,
    onJump(listener) {
      listeners.add(listener);
      return () => listeners.delete(listener);
    },
    skip() {
      offsetMs += tickMs;
      for (const listener of listeners) listener();
    },
  };
}

abstract class Distributed {
  protected readonly clock = createSkippingClock();
  readonly zeroMs = this.clock.zeroMs;

  async advance(): Promise<void> {
    this.clock.skip();
  }
}

/** An app that's attached to a leader without handlers. */
export class Attached extends Distributed implements Deployment {
  readonly canHang = true;
  readonly canPrefetch = true;
  readonly #options = { dataDir: freshDirectory(), clock: this.clock };
  readonly #leader = new App(this.#options);
  #app: App | undefined;

  get api(): Api {
    return (this.#app as App).kron;
  }

  async start(handlers: Handlers): Promise<void> {
    await this.#leader.start();
    this.#app = new App(this.#options, handlers);
    await this.#app.start({ attach: true });
  }

  async restart(): Promise<Interruption> {
    await this.#app?.stop();
    await this.#app?.start({ attach: true });
    return "stop";
  }

  async crash(): Promise<Interruption> {
    await stopAsIfKilled(this.#options.dataDir, () => this.#leader.stop());
    await this.#leader.start();
    return undefined;
  }

  async failover(): Promise<Interruption> {
    await this.#leader.stop();
    await this.#leader.start();
    return undefined;
  }

  async stop(): Promise<void> {
    await this.#app?.stop().finally(() => this.#leader.stop());
  }

  doctor(): Promise<string[]> {
    return checkDirectory(this.#options.dataDir);
  }
}

/** Two replicas on PostgreSQL, only one of which has the handler. Either can be the leader. */
export class Replicas extends Distributed implements Deployment {
  readonly canHang = true;
  readonly canPrefetch = true;
  readonly #store: StoreOptions & { readonly url: string; readonly schema: string };
  readonly #disconnect: () => Promise<unknown>;
  readonly #other: App;
  #app: App | undefined;

  /** `disconnect` terminates every connection to the database. */
  constructor(url: string, schema: string, disconnect: () => Promise<unknown>) {
    super();
    // A lease that expired on a busy machine would interrupt runs.
    this.#store = { url, schema, lease: "1h" };
    this.#disconnect = disconnect;
    this.#other = new App({ store: this.#store, clock: this.clock });
  }

  get api(): Api {
    return (this.#app as App).kron;
  }

  async start(handlers: Handlers): Promise<void> {
    await this.#other.start();
    this.#app = new App({ store: this.#store, clock: this.clock }, handlers);
    await this.#app.start();
  }

  async restart(): Promise<Interruption> {
    await this.#app?.stop();
    await this.#app?.start();
    return "stop";
  }

  async crash(): Promise<Interruption> {
    await this.#disconnect();
    return undefined;
  }

  async failover(): Promise<Interruption> {
    await this.#other.stop();
    await this.#other.start();
    return undefined;
  }

  async stop(): Promise<void> {
    await this.#app?.stop().finally(() => this.#other.stop());
  }

  doctor(): Promise<string[]> {
    const expected = { mayBeEmpty: false, mayHaveFailedSync: false, isSettled: false };
    return checkWithDoctor(["--store", `${this.#store.url}?schema=${this.#store.schema}`], expected, false);
  }
}

interface Server {
  readonly dataDir: string;
  readonly flags: NodeFlags;
  node?: ServerNode;
}

/** A server or a cluster, with a `Client` and a `Worker`. */
export class Servers extends Distributed implements Deployment {
  /** A worker's grace period is fixed. */
  readonly canHang = false;
  readonly #count: number;
  readonly #servers: Server[] = [];
  #handlers: Handlers | undefined;
  #client: Client | undefined;
  #worker: { readonly worker: Worker; readonly running: Promise<void> } | undefined;
  #progressTimer: NodeJS.Timeout | undefined;

  constructor(count: number) {
    super();
    this.#count = count;
  }

  get api(): Client {
    return this.#client as Client;
  }

  get #urls(): string[] {
    return this.#servers.map(({ flags }) => `http://${flags.http}`);
  }

  async start(handlers: Handlers): Promise<void> {
    const address = async (): Promise<string> => `127.0.0.1:${await freePort()}`;
    while (this.#servers.length < this.#count) {
      const first = this.#servers[0]?.flags.raft;
      const raft = this.#count > 1 && { raft: await address(), ...(first !== undefined && { join: [first] }) };
      const server = { dataDir: freshDirectory(), flags: { http: await address(), clusterToken: token, ...raft } };
      this.#servers.push(server);
      await this.#startServer(server);
    }
    this.#client = new Client(this.#urls, { token });
    await this.#waitForVoters();
    this.#handlers = handlers;
    this.#startWorker();
    // A worker only learns of a cancellation when it sends a heartbeat, which it does sooner if it has progress to
    // report.
    this.#progressTimer = setInterval(() => handlers.reportProgress(), 100);
  }

  async restart(): Promise<Interruption> {
    await this.#stopWorker();
    this.#startWorker();
    return "stop";
  }

  /**
   * Reverting a cluster node's files would lose entries that it acknowledged after the copy, so a cluster fails over
   * instead.
   */
  async crash(): Promise<Interruption> {
    if (this.#count > 1) return this.failover();
    const leader = await this.#leader();
    await stopAsIfKilled(leader.dataDir, async () => leader.node?.stop(0));
    await this.#startServer(leader);
    return undefined;
  }

  async failover(): Promise<Interruption> {
    const leader = await this.#leader();
    await leader.node?.stop(0);
    await this.#startServer(leader);
    return undefined;
  }

  async stop(): Promise<void> {
    clearInterval(this.#progressTimer);
    this.#client?.close();
    try {
      await this.#stopWorker();
    } finally {
      await Promise.all(this.#servers.map(({ node }) => node?.stop(0)));
    }
  }

  async doctor(): Promise<string[]> {
    return (await Promise.all(this.#servers.map(({ dataDir }) => checkDirectory(dataDir)))).flat();
  }

  async #startServer(server: Server): Promise<void> {
    server.node = await ServerNode.start({
      dataDir: server.dataDir,
      runtime: parseKronOptions({ logger: quiet, snapshot: "file", clock: this.clock }),
      node: parseNodeFlags(server.flags, {}),
      events: new EventEmitter(),
      wantsRoutineRuns: false,
      drainMs: 0,
      onStopRequested: () => undefined,
    });
  }

  async #waitForVoters(): Promise<void> {
    const isComplete = async (): Promise<boolean> => {
      const { nodes = [] } = (await this.api.runtime()) as { readonly nodes?: readonly { readonly role: string }[] };
      return nodes.filter(({ role }) => role === "leader" || role === "voter").length === this.#count;
    };
    if (this.#count > 1) await until(isComplete, "every node is a voter");
  }

  async #leader(): Promise<Server> {
    if (this.#count === 1) return this.#servers[0] as Server;
    return until(async () => {
      const { leaderHttp } = await this.api.runtime();
      return this.#servers.find(({ flags }) => flags.http === leaderHttp);
    }, "there is a leader");
  }

  #startWorker(): void {
    const worker = new Worker(this.#urls, { token, logger: quiet, lease: "10m", clock: this.clock });
    this.#worker = { worker, running: worker.task(task, (this.#handlers as Handlers).handler).run() };
  }

  async #stopWorker(): Promise<void> {
    await this.#worker?.worker.shutdown({ drain: 0 });
    await this.#worker?.running;
  }
}
