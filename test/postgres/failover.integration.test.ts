/** Failover from a PostgreSQL primary to its standby. */

import { equal, is, match, ok } from "uvu/assert";
import { until } from "../../scripts/harness/deadline.ts";
import { PostgresServer, postgresMissing } from "../../scripts/harness/postgres-server.ts";
import { Database } from "../../src/postgres/database.ts";
import { Relay } from "../support/link.ts";
import { createKron } from "../support/runtimes.ts";
import { suite } from "../support/suite.ts";
import { checkLoad } from "./load.ts";
import { freshLogTable } from "./log-tables.ts";

const test = suite("postgres failover", 300_000);

/** A primary and a standby, behind one address that apps connect to. */
class Pair {
  readonly primary: PostgresServer;
  readonly standby: PostgresServer;
  /** Between the apps and the current primary. */
  readonly appRelay: Relay;
  /** Between the standby and the primary. */
  readonly replicationRelay: Relay;

  private constructor(primary: PostgresServer, standby: PostgresServer, appRelay: Relay, replicationRelay: Relay) {
    this.primary = primary;
    this.standby = standby;
    this.appRelay = appRelay;
    this.replicationRelay = replicationRelay;
  }

  static async start(): Promise<Pair> {
    const primary = await PostgresServer.start();
    const replicationRelay = await Relay.to(primary.port);
    const standby = await primary.startStandby(replicationRelay.port);
    const pair = new Pair(primary, standby, await Relay.to(primary.port), replicationRelay);
    await pair.#waitForReplication("async");
    return pair;
  }

  get url(): string {
    return this.primary.url.replace(`:${this.primary.port}`, `:${this.appRelay.port}`);
  }

  /** Switches to synchronous replication. */
  async synchronize(): Promise<void> {
    const database = Database.open(this.primary.url);
    await database.query("alter system set synchronous_standby_names = '*'");
    await database.query("select pg_reload_conf()");
    await database.close();
    await this.#waitForReplication("sync");
  }

  async #waitForReplication(state: "async" | "sync"): Promise<void> {
    const database = Database.open(this.primary.url);
    const sql = "select 1 from pg_stat_replication where state = 'streaming' and sync_state = $1";
    await until(async () => (await database.query(sql, [state])).rows.length === 1, `the standby is ${state}`);
    await database.close();
  }

  /** Kills the primary, promotes the standby, and routes new connections to it. */
  async failOver(): Promise<void> {
    await this.primary.stop("SIGKILL");
    await this.standby.promote();
    this.appRelay.target = this.standby.port;
  }

  async remove(): Promise<void> {
    this.appRelay.close();
    this.replicationRelay.close();
    await this.standby.remove();
    await this.primary.remove();
  }
}

test.skipRest(postgresMissing);

test("no acknowledged job is lost or runs twice during failover to a synchronous standby under load", async () => {
  const pair = await Pair.start();
  await pair.synchronize();
  await checkLoad(pair.url, () => pair.failOver());
  await pair.remove();
});

test("a dump from a standby succeeds no matter how often an idle leader renews its lease", async () => {
  const primary = await PostgresServer.start("fsync=off", "max_standby_streaming_delay=0");
  const table = await freshLogTable(primary);
  const epoch = (await table.acquire())?.epoch ?? 0;
  const standby = await primary.startStandby(primary.port);
  const snapshot = await standby.openSnapshot();
  for (let times = 0; times < 500; times += 1) await table.renew(epoch, 0);
  // The last statement forces the primary to send all the WAL before it.
  const lsn = await primary.sql("vacuum; create table last (); select pg_current_wal_flush_lsn()");
  await until(
    async () => (await standby.sql(`select pg_last_wal_replay_lsn() >= '${lsn}'`)) === "t",
    "the standby has caught up",
  );
  match(await standby.dump(table.schema, snapshot), /COPY \w+\.log /);
  await Promise.all([snapshot.close(), table.database.close()]);
  await standby.remove();
  await primary.remove();
});

test("after a database crash with everysec, a new process warns that changes may be lost and issues higher tokens", async () => {
  const server = await PostgresServer.start("synchronous_commit=off", "wal_writer_delay=10s");
  const codes: unknown[] = [];
  const nextToken = async (): Promise<number> => {
    const kron = createKron({ dataDir: undefined, store: server.url, durability: "everysec" });
    kron.task("charge", ({ fencingToken }) => fencingToken);
    kron.on("warning", ({ code }) => codes.push(code));
    await kron.start();
    const { result } = await (await kron.enqueue("charge")).finished();
    await kron.shutdown();
    return Number(result);
  };
  await nextToken();
  await server.sql("checkpoint");
  const lostToken = await nextToken();
  await server.stop("SIGQUIT");
  await server.restart();
  ok((await nextToken()) > lostToken);
  equal(codes, ["KRON_CHANGES_LOST"]);
  await server.remove();
});

test("an app reports lost changes after failover to a lagging standby, and continues from the standby's state", async () => {
  const pair = await Pair.start();
  const kron = createKron({ dataDir: undefined, store: { url: pair.url, lease: "3s" } });
  let isReported = false;
  kron.on("warning", ({ code, details }) => {
    isReported ||= code === "KRON_CHANGES_LOST" && details?.isCertain === true;
  });
  const tokens: number[] = [];
  let runs = 0;
  await kron.schedule("tick", { every: "20ms" }, ({ fencingToken }) => {
    runs = tokens.push(fencingToken);
  });
  await kron.start();
  await until(() => runs > 5, "runs");
  pair.replicationRelay.link.cut();
  const before = runs;
  await until(() => runs > before + 5, "runs that aren't replicated to the standby");
  await pair.failOver();
  await until(() => isReported, "the loss is reported");
  const after = runs;
  await until(() => runs > after + 5, "more runs");
  is((await kron.status("tick"))?.id, "tick");
  ok(
    tokens.every((token, index) => token > (tokens[index - 1] ?? 0)),
    "fencing tokens increase",
  );
  await kron.shutdown();
  await pair.remove();
});

test.run();
