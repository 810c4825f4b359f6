import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { PostgresServer, postgresMissing } from "../../scripts/harness/postgres-server.ts";
import { kronAsync } from "../bin/kron-process.ts";
import { Kron, type KronError } from "../support/shipped.ts";
import { suite } from "../support/suite.ts";
import { frozenOptions, runCli } from "./frozen-data.ts";
import { checkMigrated } from "./oldest/check-migrated.ts";
import { assertIncludes, pathOf, refusalOf, releases } from "./oldest/old-data.ts";

const test = suite("migrating a store");
test.skipRest(postgresMissing);

interface OldStore {
  readonly server: PostgresServer;
  /** The arguments that migrate it. */
  readonly migrate: readonly string[];
  schemas(): Promise<string>;
}

async function withOldStore(release: string, work: (store: OldStore) => Promise<void>): Promise<void> {
  const server = await PostgresServer.start("fsync=off");
  try {
    await server.restore("kron", readFileSync(pathOf(release, "postgres.sql"), "utf8"));
    const migrate = ["migrate", "--from", pathOf(release, "postgres.kron"), "--store", server.url];
    const listSchemas = "select string_agg(nspname, ' ' order by nspname) from pg_namespace where nspname like 'kron%'";
    await work({ server, migrate, schemas: async () => (await server.sql(listSchemas)).trim() });
  } finally {
    await server.remove();
  }
}

const holdLease: Readonly<Record<string, string>> = {
  "unnumbered-2": "update kron.space set expires = now() + interval '1 hour'",
  "format-1-early": "select setval('kron.lease_0', 9e12::bigint)",
};

// The first release had no stores.
for (const release of releases.slice(1)) {
  test(`migrates a store from ${release}, with its outbox, and keeps the original`, () =>
    withOldStore(release, async ({ server, migrate, schemas }) => {
      const store = server.url;
      await server.sql("create table kron.orders (id int)");
      await server.sql(`insert into kron.outbox (job) values ('{"task":"echo","id":"ordered","payload":42}')`);

      const isRefusal = ({ code, hint = "" }: KronError) =>
        code === "KRON_DATA_VERSION" && hint.includes("kron migrate");
      await assert.rejects(new Kron({ ...frozenOptions, store }).start(), isRefusal);
      assertIncludes(await refusalOf("KRON_DATA_VERSION", "migrate", "--store", store), "kron backup last.kron");

      await runCli(...migrate);
      assertIncludes(await runCli(...migrate), "nothing to migrate");
      assert.equal(await schemas(), "kron kron_before_migration");
      await server.sql("select from kron.orders, kron_before_migration.store");

      await checkMigrated({ store }, pathOf(release, "postgres.json"));
      assertIncludes(await runCli("job", "list", "--json", "--store", store), '"ordered"');
    }));

  test(`leaves a store from ${release} alone if it has a leader, or the backup isn't its latest`, () =>
    withOldStore(release, async ({ server, migrate, schemas }) => {
      const foreign = migrate.with(2, pathOf(release, "backup.kron"));
      assertIncludes(await refusalOf("KRON_DATA_VERSION", ...foreign), "isn't a backup of this store");

      await server.sql(
        release === "unnumbered-2"
          ? "update kron.space set seq = seq + 1"
          : "update kron.log set last = last + 1 where position = (select max(position) from kron.log)",
      );
      assertIncludes(await refusalOf("KRON_DATA_VERSION", ...migrate), "isn't a backup of this store");

      await server.sql(holdLease[release] ?? "select setval('kron.lease', 9e12::bigint)");
      await refusalOf("KRON_STORE_LOCKED", ...migrate);
      assert.equal(await schemas(), "kron");
    }));
}

test("names the spaces of a store that kept its tenants apart", () =>
  withOldStore("unnumbered-2", async ({ server, migrate, schemas }) => {
    await server.sql("insert into kron.space (id, uuid, seq) values (3, '\\x00', 5)");
    assertIncludes(await refusalOf("KRON_DATA_VERSION", ...migrate), "spaces 3");
    assert.equal(await schemas(), "kron");
  }));

test("changes nothing if the swap fails, and starts over after a crash", () =>
  withOldStore("format-1", async ({ server, migrate, schemas }) => {
    // This is in the way of the swap's last step.
    await server.sql("create view kron.relay_chunk as select 1");
    await refusalOf("KRON_STORE_FAILED", ...migrate);
    assert.equal(await schemas(), "kron");
    assert.equal((await server.sql("select version from kron.store")).trim(), "1");

    await server.sql(`drop view kron.relay_chunk; create schema kron_migrating_1; create table kron_migrating_1.log ();
      comment on schema kron_migrating_1 is 'An unfinished migration of kron'`);
    await runCli(...migrate);
    assert.equal(await schemas(), "kron kron_before_migration");
  }));

test("leaves an app's tables in the schema, though earlier layouts had their names", () =>
  withOldStore("format-2", async ({ server, migrate }) => {
    await server.sql("create table kron.space (); create table kron.node (); create table kron.log_1 ()");
    await runCli(...migrate);
    await server.sql("select from kron.space, kron.node, kron.log_1");
  }));

test("lets one of two operators migrate a store", () =>
  withOldStore("format-2", async ({ server, migrate, schemas }) => {
    const results = await Promise.all([kronAsync(migrate), kronAsync(migrate)]);
    assert.equal(results.filter(({ stdout }) => stdout.includes("migrated:")).length, 1, JSON.stringify(results));
    assert.equal(await schemas(), "kron kron_before_migration");
    await checkMigrated({ store: server.url }, pathOf("format-2", "postgres.json"));
  }));

test.run();
