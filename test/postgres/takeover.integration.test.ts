/** A state is kept for as long as the database agrees with it, and no longer. */

import { copyFileSync, existsSync, readdirSync, rmSync, truncateSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { equal, is, match, ok } from "uvu/assert";
import { until } from "../../scripts/harness/deadline.ts";
import { PostgresServer, postgresMissing } from "../../scripts/harness/postgres-server.ts";
import { quiet } from "../../scripts/harness/quiet.ts";
import type { Kron, KronOptions } from "../../src/index.ts";
import { snapshotPath } from "../../src/snapshot/backends/snapshot-files.ts";
import { kronAsync } from "../bin/kron-process.ts";
import { Relay } from "../support/link.ts";
import { createKron } from "../support/runtimes.ts";
import { suite } from "../support/suite.ts";
import { checkWithDoctor } from "../torture/doctor-check.ts";
import { addBacklog, checkBacklog, isStandbyMessage } from "./backlog.ts";

const test = suite("postgres takeovers", 300_000);
test.skipRest(postgresMissing);

const payloadOf = (id: string): string => id.repeat(1_000);

/** Text that identifies a statement on the wire. */
const statements = {
  readLog: "last, frames",
  acquire: "as may_lack_entries",
  watchLeader: ["relay_exchange", "as has_leader", "as remaining_ms"],
};

/** A worker that can be cut off from the database. */
class Worker {
  readonly kron: Kron;
  readonly relay: Relay;
  /** For each of its terms, whether it already had the state. */
  readonly terms: unknown[] = [];
  standbyCount = 0;
  isDeposed = false;
  /** Whether it has read a snapshot since it last reconnected. */
  hasDownloaded = false;
  /** After it reconnects, statements that contain one of these fail, until it has read a snapshot. */
  refused: readonly string[] = [];

  constructor(relay: Relay, options: KronOptions) {
    const log = (fields: object, message: string): void => {
      if (message === "The engine has started") this.terms.push(Object(fields).wasStandby);
      if (isStandbyMessage(message)) this.standbyCount += 1;
      this.isDeposed ||= message.includes("no longer the leader");
    };
    const store = { url: `postgres://postgres@127.0.0.1:${relay.port}/postgres`, lease: "4s" };
    this.relay = relay;
    this.kron = createKron({ dataDir: undefined, store, logger: { ...quiet, info: log, warn: log }, ...options });
    this.kron.task("now", () => "done");
  }

  disconnect(): void {
    this.relay.onRequest = (_chunk, _client, server) => void server.destroy();
    this.relay.link.close();
  }

  /** Lets the server execute the next statement that contains `text`, and disconnects instead of responding. */
  disconnectAt(text: string): void {
    this.relay.onRequest = (chunk, client, server) => {
      if (!chunk.includes(text)) return;
      client.cork();
      server.once("data", () => this.disconnect());
    };
  }

  reconnect({ port }: PostgresServer): void {
    this.relay.target = port;
    this.hasDownloaded = false;
    this.relay.onRequest = (chunk, _client, server) => {
      this.hasDownloaded ||= chunk.includes("select part, bytes");
      if (!this.hasDownloaded && this.refused.some((text) => chunk.includes(text))) server.destroy();
    };
  }
}

/** A store, its workers, and the jobs that it should have. */
class Deployment {
  readonly workers: Worker[] = [];
  readonly ids: string[] = [];
  server: PostgresServer;
  #replica: PostgresServer | undefined;

  constructor(server: PostgresServer) {
    this.server = server;
  }

  async addWorker(options: KronOptions = {}): Promise<Worker> {
    const worker = new Worker(await Relay.to(this.server.port), options);
    this.workers.push(worker);
    await worker.kron.start();
    return worker;
  }

  async addStandby(options: KronOptions = {}): Promise<Worker> {
    const worker = await this.addWorker(options);
    await until(() => worker.standbyCount > 0, "there is a standby");
    return worker;
  }

  async park({ kron }: Worker, id: string): Promise<void> {
    await kron.enqueue("parked", payloadOf(id), { id, after: "1d" });
    this.ids.push(id);
  }

  /** Starts an asynchronous replica, which receives nothing from here on. */
  async addReplica(): Promise<void> {
    const relay = await Relay.to(this.server.port);
    this.#replica = await this.server.startStandby(relay.port);
    relay.close();
  }

  /** Like `electAfterOutage`, but resolves to whether the next leader kept its state. */
  async outage(whileDown?: () => unknown): Promise<boolean> {
    const leader = await this.electAfterOutage(whileDown);
    is(leader.terms[0], !leader.hasDownloaded);
    return !leader.hasDownloaded;
  }

  /** Outlasts the lease, fails over if there's a replica, and resolves to the next leader. */
  async electAfterOutage(whileDown?: () => unknown): Promise<Worker> {
    const { workers } = this;
    for (const worker of workers) worker.disconnect();
    await until(() => workers.some(({ isDeposed }) => isDeposed), "the leader is deposed");
    await whileDown?.();

    if (this.#replica !== undefined) {
      await this.server.remove();
      this.server = this.#replica;
      await this.server.promote();
    }

    for (const worker of workers) {
      worker.terms.length = 0;
      worker.reconnect(this.server);
    }
    const leader = await until(() => workers.find(({ terms }) => terms.length > 0), "there is a leader");
    for (const worker of workers) worker.refused = [];
    return leader;
  }

  /** Fails over to the replica without an outage, so the lease doesn't expire. */
  async switchOver(): Promise<void> {
    const primary = this.server;
    ok(this.#replica);
    this.server = this.#replica;
    await this.server.promote();

    for (const worker of this.workers) {
      worker.disconnect();
      worker.reconnect(this.server);
    }
    await primary.remove();
  }

  /** Saves the leader's state, and checks what a new process makes of that. */
  async verify(worker: Worker): Promise<void> {
    await this.park(worker, "after");
    await worker.kron.checkpoint();
    await this.#stopWorkers();

    const { kron } = await this.addWorker();
    is(await kron.jobs.count("scheduled"), this.ids.length);
    for (const id of this.ids) is((await kron.jobs.get(id))?.payload, payloadOf(id));
    is((await kron.jobs.history("finished")).length, 1);
    await checkBacklog({ store: this.server.url, role: "producer" });
    await this.#stopWorkers();

    const expected = { mayBeEmpty: false, mayHaveFailedSync: false, isSettled: true };
    equal(await checkWithDoctor(["--store", this.server.url], expected, false), []);
  }

  async #stopWorkers(): Promise<void> {
    await Promise.all(this.workers.splice(0).map(({ kron, relay }) => kron.shutdown().finally(() => relay.close())));
  }

  async remove(): Promise<void> {
    await this.#stopWorkers().catch(() => undefined);
    await this.#replica?.remove();
    await this.server.remove();
  }
}

/** `fault` starts with a leader that has a snapshot, a change since then, and history that's only in memory. */
function scenario(title: string, fault: (deployment: Deployment, leader: Worker) => Promise<void>): void {
  test(title, async () => {
    const deployment = new Deployment(await PostgresServer.start("fsync=off"));
    try {
      await addBacklog({ store: deployment.server.url });
      const leader = await deployment.addWorker();
      await deployment.park(leader, "dirty");
      await (await leader.kron.enqueue("now", 0, { id: "finished" })).result();

      await fault(deployment, leader);
      await deployment.verify(leader);
    } finally {
      await deployment.remove();
    }
  });
}

function findLocalSnapshot(): string {
  const directories = readdirSync(tmpdir()).filter((name) => name.includes(`-${process.pid}-`));
  const path = directories.map((name) => snapshotPath(join(tmpdir(), name), "file")).find(existsSync);
  ok(path);
  return path;
}

scenario("keeps its state when an append commits without a response", async (deployment, leader) => {
  leader.disconnectAt("in-doubt");
  const parked = deployment.park(leader, "in-doubt");
  await until(() => leader.isDeposed, "the leader is deposed");
  is(await deployment.outage(), true);
  await parked;
});

for (const [step, text] of [
  ["a checkpoint", "(series, first_seq"],
  ["an upload", ".snapshot (epoch"],
] as const) {
  scenario(`keeps its state when ${step} is cut off`, async (deployment, leader) => {
    leader.disconnectAt(text);
    const settled = leader.kron.checkpoint().catch(() => undefined);
    await until(() => leader.isDeposed, "the leader is deposed");
    is(await deployment.outage(), true);
    await settled;
  });
}

scenario(
  "a leader and its standby keep their states through a failover that loses nothing",
  async (deployment, leader) => {
    const standby = await deployment.addStandby();
    is(await deployment.outage(() => deployment.addReplica()), true);
    await until(() => leader.standbyCount + standby.standbyCount > 1, "there is a standby again");
    equal([leader.hasDownloaded, standby.hasDownloaded], [false, false]);
  },
);

/** Adds a replica, and then makes changes that it lacks. */
async function loseEntries(deployment: Deployment, { kron }: Worker): Promise<void> {
  await deployment.addReplica();
  await kron.enqueue("parked", "lost", { id: "lost", after: "1d" });
  await kron.jobs.cancel("dirty");
}

async function checkEntriesAreLost({ kron }: Worker): Promise<void> {
  is(await kron.jobs.get("lost"), undefined);
  is((await kron.jobs.get("dirty"))?.state, "scheduled");
}

scenario("reloads when a failover loses entries", async (deployment, leader) => {
  await loseEntries(deployment, leader);
  is(await deployment.outage(), false);
  await checkEntriesAreLost(leader);
});

// A standby may notice either the loss or the vacancy first, so each of these holds back the other.

scenario("reloads when a failover loses entries that a standby has", async (deployment, leader) => {
  await loseEntries(deployment, leader);
  const standby = await deployment.addStandby();
  standby.refused = [statements.readLog];
  leader.refused = [statements.acquire];

  is(await deployment.outage(), false);
  await checkEntriesAreLost(standby);
});

scenario("a standby that notices lost entries first reloads, and then leads", async (deployment, leader) => {
  await loseEntries(deployment, leader);
  const standby = await deployment.addStandby();
  standby.refused = statements.watchLeader;
  leader.refused = [statements.acquire];

  is(await deployment.electAfterOutage(), standby);
  equal([standby.hasDownloaded, standby.terms[0]], [true, true]);
  await checkEntriesAreLost(standby);
});

scenario("reloads when a failover loses only history and a snapshot", async (deployment, { kron }) => {
  await deployment.addReplica();
  await kron.checkpoint();
  is(await deployment.outage(), false);
});

scenario("reloads when a failover loses only history, within the lease", async (deployment, leader) => {
  await deployment.addReplica();
  await leader.kron.checkpoint();
  await deployment.switchOver();
  await until(() => leader.hasDownloaded && leader.terms.length > 1, "the leader has reloaded");
});

for (const [problem, damage] of Object.entries({
  damaged: (path: string) => truncateSync(path, 100),
  missing: (path: string) => rmSync(path),
  "an earlier one": (path: string) => copyFileSync(`${path}-earlier`, path),
})) {
  scenario(`reloads when the local snapshot is ${problem}`, async (deployment, { kron }) => {
    const path = findLocalSnapshot();
    copyFileSync(path, `${path}-earlier`);
    await kron.checkpoint();
    is(await deployment.outage(() => damage(path)), false);
  });
}

scenario("a kept state adopts the retention that another leader has stored", async (deployment, leader) => {
  const { server } = deployment;
  const raiseLimits = async (): Promise<void> => {
    const other = createKron({ dataDir: undefined, store: server.url, history: { age: "900d" } });
    await other.start();
    await other.shutdown();
  };

  is(await deployment.outage(raiseLimits), true);
  await leader.kron.checkpoint();
  match((await kronAsync(["status", "--store", server.url])).stdout, "900d");
});

scenario("a standby that's left behind by a snapshot loads again, and reports it", async (deployment, leader) => {
  const standby = await deployment.addStandby();
  standby.relay.onRequest = (chunk, _client, server) => void (chunk.includes(statements.readLog) && server.destroy());
  for (const id of ["unseen", "deleted"]) {
    await deployment.park(leader, id);
    await leader.kron.checkpoint();
  }

  standby.reconnect(deployment.server);
  await until(() => standby.standbyCount === 2, "the standby has caught up again");
  is(standby.hasDownloaded, true);
});

test.run();
