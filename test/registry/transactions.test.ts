/** Tests `kron.within` with each supported database library except Prisma: types, commit, and rollback. */

import { execFile, execFileSync } from "node:child_process";
import { mkdirSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { promisify } from "node:util";
import * as assert from "uvu/assert";
import { PostgresServer, postgresMissing } from "../../scripts/harness/postgres-server.ts";
import { repositoryPath } from "../../scripts/harness/repository-path.ts";
import { scratchDirectory } from "../bin/command-line.ts";
import { suite } from "../support/suite.ts";

const test = suite("database library transactions", 600_000);

const directory = join(scratchDirectory(), "app");
const packages = [
  ...["pg@8", "@types/pg@8", "postgres@3", "knex@3", "kysely", "drizzle-orm", "typeorm", "reflect-metadata"],
  ...["sequelize@6", "@types/node@26", repositoryPath("")],
];

const app = `
import { drizzle } from "drizzle-orm/node-postgres";
import createKnex from "knex";
import { Kron, type WithinTransaction } from "kron-scheduler";
import { Kysely, PostgresDialect } from "kysely";
import pg from "pg";
import postgres from "postgres";
import { Sequelize } from "sequelize";
import { DataSource } from "typeorm";

const url = process.argv[2] as string;
const kron = new Kron({ outbox: url });
const payloads: unknown[] = [];
kron.task("note", ({ payload }) => {
  payloads.push(payload);
});
await kron.start();
const pool = new pg.Pool({ connectionString: url });
const isReady = async () => (await pool.query("select to_regclass('kron.outbox') as found")).rows[0].found !== null;
const pause = () => new Promise((resolve) => setTimeout(resolve, 20));
while (!(await isReady())) await pause();

/** Commits one job and rolls back another. */
async function commitAndRollBack(name: string, transact: (work: (within: WithinTransaction) => Promise<unknown>) => Promise<unknown>) {
  await transact((within) => within.enqueue("note", name));
  const rollback = new Error("rollback");
  await transact(async (within) => {
    await within.enqueue("note", "lost");
    throw rollback;
  }).catch((error: unknown) => {
    if (error !== rollback) throw error;
  });
}

await commitAndRollBack("pg", async (work) => {
  const client = await pool.connect();
  await client.query("begin");
  try {
    await work(kron.within(client));
    await client.query("commit");
  } catch (error) {
    await client.query("rollback");
    throw error;
  } finally {
    client.release();
  }
});
const sql = postgres(url);
await commitAndRollBack("postgres.js", (work) => sql.begin((tx) => work(kron.within(tx))));
const knex = createKnex({ client: "pg", connection: url });
await commitAndRollBack("knex ?", (work) => knex.transaction((tx) => work(kron.within(tx))));
const kysely = new Kysely<unknown>({ dialect: new PostgresDialect({ pool }) });
await commitAndRollBack("kysely", (work) => kysely.transaction().execute((tx) => work(kron.within(tx))));
const db = drizzle(pool);
await commitAndRollBack("drizzle", (work) => db.transaction((tx) => work(kron.within(tx))));
const source = await new DataSource({ type: "postgres", url }).initialize();
await commitAndRollBack("typeorm", (work) => source.transaction((manager) => work(kron.within(manager))));
const sequelize = new Sequelize(url, { logging: false });
await commitAndRollBack("sequelize $1 :name ?", (work) => sequelize.transaction((tx) => work(kron.within(tx))));
await commitAndRollBack("a function", (work) => sql.begin((tx) => work(kron.within((statement) => tx.unsafe(statement)))));

for (const notTransaction of [pool, sql, knex, kysely, db, source, source.manager, source.createQueryRunner(), sequelize]) {
  const isAccepted = await (async () => kron.within(notTransaction))().then(() => true, () => false);
  if (isAccepted) throw new Error("within() accepted a pool");
}

while (payloads.length < 8) await pause();
console.log(JSON.stringify(payloads));
await kron.shutdown();
await Promise.all([sql.end(), knex.destroy(), source.destroy(), sequelize.close()]);
await pool.end();
`;

test.skipRest(postgresMissing);

test("each library type-checks, and enqueues a job only if its transaction commits", async () => {
  mkdirSync(directory);
  writeFileSync(join(directory, "app.ts"), app);
  writeFileSync(join(directory, "package.json"), '{ "name": "user", "version": "1.0.0", "type": "module" }\n');
  const run = (program: string, ...args: readonly string[]): void => {
    execFileSync(program, args, { cwd: directory, stdio: ["ignore", "inherit", "inherit"] });
  };
  run("npm", "install", "--no-audit", "--no-fund", ...packages);
  const options = ["--module", "nodenext", "--target", "es2023", "--strict", "--skipLibCheck", "--types", "node"];
  run(process.execPath, repositoryPath("node_modules/typescript/bin/tsc"), ...options, "app.ts");
  const server = await PostgresServer.start("fsync=off");
  try {
    const { stdout } = await promisify(execFile)(process.execPath, ["app.js", server.url], { cwd: directory });
    assert.equal(JSON.parse(stdout), [
      "pg",
      "postgres.js",
      "knex ?",
      "kysely",
      "drizzle",
      "typeorm",
      "sequelize $1 :name ?",
      "a function",
    ]);
  } finally {
    await server.remove();
  }
});

test.run();
