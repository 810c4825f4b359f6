/** An application whose user of the database has only the rights that docs/operations/postgres.md gives it. */

import { readFileSync } from "node:fs";
import { createRequire } from "node:module";
import { equal, is, match } from "uvu/assert";
import type { PgPool } from "../../src/ports.ts";
import { Database } from "../../src/postgres/database.ts";
import { kron as command } from "../bin/command-line.ts";
import { until } from "../support/deadline.ts";
import { PostgresServer, postgresMissing } from "../support/postgres-server.ts";
import { codeOf, make } from "../support/runtimes.ts";
import { suite } from "../support/suite.ts";
import { repositoryPath } from "../tooling/source-files.ts";

const test = suite("postgres rights");
const page = readFileSync(repositoryPath("docs/operations/postgres.md"), "utf8");
/** A keyword of SQL, so that every statement has to quote it. */
const schema = "left";
const documented = (page.match(/^grant .*;$/gm)?.join("\n") ?? "").replaceAll("schema kron", `schema "${schema}"`);

test.skipRest(postgresMissing);

test("an application works with the documented rights, also with tenants, and jobs in its own transactions", async () => {
  const server = await PostgresServer.start("fsync=off");
  const admin = Database.open(server.url);
  const place = `${server.url}?schema=${schema}`;
  const url = place.replace("postgres@", "app@");
  await admin.query("create role app login");
  is(await codeOf(() => make({ dataDir: undefined, store: url }).start()), "KRON_STORE_UNUSABLE");
  is(command(["store", "migrate", "--store", place]).exitCode, 0);
  match(documented, /^grant usage on schema "left"/);
  const refused = command(["store", "check", "--store", url]);
  match(refused.stderr, /permission denied for .*\nhint: Grant the user usage on the schema/);
  match(
    command(["store", "check", "--store", url.replace("?", "-none?")]).stderr,
    /hint: Check the user, password and database/,
  );
  await admin.query(documented);
  const kron = make({ dataDir: undefined, store: url });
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
  await until(() => payloads.length === 1, "the job of the transaction has run");
  await kron.checkpoint();
  await kron.checkpoint();
  const { timerId, finished } = await kron.enqueue("note", 2);
  await finished();
  await (await kron.tenant("acme").enqueue("note", 3)).finished();
  equal(payloads, [1, 2, 3]);
  await pool.end();
  await kron.shutdown();
  match(command(["store", "status", "--store", url]).stdout, /^schema +left$/m);
  match(command(["timer", "history", "--store", url, timerId]).stdout, /SUCCEEDED/);
  await admin.close();
  await server.remove();
});

test.run();
