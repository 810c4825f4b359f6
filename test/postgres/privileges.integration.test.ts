/** An app whose database user has only the privileges listed in docs/operations/postgres.md. */

import { readFileSync } from "node:fs";
import { createRequire } from "node:module";
import { equal, is, match } from "uvu/assert";
import { until } from "../../scripts/harness/deadline.ts";
import { PostgresServer, postgresMissing } from "../../scripts/harness/postgres-server.ts";
import { repositoryPath } from "../../scripts/harness/repository-path.ts";
import type { PgPool } from "../../src/ports.ts";
import { Database } from "../../src/postgres/database.ts";
import { kron as command } from "../bin/command-line.ts";
import { codeOf, createKron } from "../support/runtimes.ts";
import { suite } from "../support/suite.ts";

const test = suite("postgres privileges");
const page = readFileSync(repositoryPath("docs/operations/postgres.md"), "utf8");
/** A SQL keyword, so any statement that doesn't quote it fails. */
const schema = "left";
const documented = (page.match(/^grant .*;$/gm)?.join("\n") ?? "").replaceAll("schema kron", `schema "${schema}"`);

test.skipRest(postgresMissing);

test("the documented privileges are enough for an app that uses tenants and transactional enqueues", async () => {
  const server = await PostgresServer.start("fsync=off");
  const admin = Database.open(server.url);
  const adminUrl = `${server.url}?schema=${schema}`;
  const url = adminUrl.replace("postgres@", "app@");
  await admin.query("create role app login; alter default privileges revoke execute on functions from public");
  is(await codeOf(() => createKron({ dataDir: undefined, store: url }).start()), "KRON_STORE_UNUSABLE");
  is(command(["store", "migrate", "--store", adminUrl]).exitCode, 0);
  match(documented, /^grant usage on schema "left"/);
  const rejected = command(["store", "check", "--store", url]);
  match(rejected.stderr, /permission denied for .*\nhint: Grant the user usage on the schema/);
  match(
    command(["store", "check", "--store", url.replace("?", "-none?")]).stderr,
    /hint: Check the user, password and database/,
  );
  await admin.query(documented);
  const kron = createKron({ dataDir: undefined, store: url });
  const payloads: unknown[] = [];
  kron.task("note", ({ payload }) => void payloads.push(payload));
  await kron.start();
  const { Pool } = createRequire(import.meta.url)("pg") as {
    Pool: new (options: object) => PgPool & { end(): Promise<void> };
  };
  const pool = new Pool({ connectionString: url });
  const client = await pool.connect();
  await client.query("begin");
  await kron.within(client).enqueue("note", 1);
  await client.query("commit");
  client.release();
  await until(() => payloads.length === 1, "the transaction's job has run");
  await kron.checkpoint();
  await kron.checkpoint();
  const { id, finished } = await kron.enqueue("note", 2);
  await finished();
  await (await kron.tenant("acme").enqueue("note", 3)).finished();
  equal(payloads, [1, 2, 3]);
  await pool.end();

  const follower = createKron({ dataDir: undefined, store: url });
  await follower.start();
  await follower.shutdown();
  await kron.shutdown();
  match(command(["store", "status", "--store", url]).stdout, /^schema +left$/m);
  match(command(["job", "history", "--store", url, id]).stdout, /SUCCEEDED/);
  await admin.close();
  await server.remove();
});

test("store check works before Kron's tables exist, and doesn't create them", async () => {
  const server = await PostgresServer.start("fsync=off");
  try {
    const { exitCode, stdout } = command(["store", "check", "--store", server.url]);
    is(exitCode, 6);
    match(stdout, /^fsync:/m);
    match(command(["store", "status", "--store", server.url]).stderr, "No Kron tables");
  } finally {
    await server.remove();
  }
});

test.run();
