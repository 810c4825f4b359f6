/** Runs the samples in docs/guide/recipes.md that need a database. */

import { mkdirSync, readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { pathToFileURL } from "node:url";
import { transformSync } from "esbuild";
import { equal, is } from "uvu/assert";
import { z } from "zod";
import { until } from "../../scripts/harness/deadline.ts";
import { postgresMissing } from "../../scripts/harness/postgres-server.ts";
import { repositoryPath } from "../../scripts/harness/repository-path.ts";
import { defineTask, type RunContext } from "../../src/index.ts";
import type { Query } from "../../src/postgres/database.ts";
import { blocksOf } from "../docs/shell-session.ts";
import { codeOf, createKron, freshDirectory } from "../support/runtimes.ts";
import { suite } from "../support/suite.ts";
import { Stores } from "./stores.ts";

const test = suite("postgres recipes");
const stores = new Stores(test);
const page = readFileSync(repositoryPath("docs/guide/recipes.md"), "utf8");

/** Writes the code block that contains `text` to a file, and returns its path. */
function writeSample(text: string): string {
  const block = [...blocksOf(page, "ts"), ...blocksOf(page, "js")].find((code) => code.includes(text)) ?? "no block";
  const shipped = JSON.stringify(pathToFileURL(repositoryPath("dist/lib/index.js")));
  const directory = freshDirectory();
  mkdirSync(directory);
  const path = join(directory, "recipe.mjs");
  writeFileSync(path, transformSync(block, { loader: "ts" }).code.replace('"kron-scheduler"', shipped));
  return path;
}

test.skipRest(postgresMissing);

test("storing the idempotency key in the same transaction keeps a retry from repeating the work", async () => {
  const { pool } = stores;
  await pool.query(/^create table done .*;$/m.exec(page)?.[0] ?? "no statement");
  await pool.query("create table account as select 7 as id, 0 as cents");
  const kron = createKron();
  let attempts = 0;
  const { defineCredit } = await import(writeSample("defineCredit"));
  const credit = defineCredit(kron, async (work: (query: Query) => Promise<void>) => {
    await pool.transaction(work);
    if (++attempts === 1) throw new Error("Connection lost after commit");
  });
  await kron.start();
  for (const _ of [1, 2]) await (await credit.enqueue({ customer: 7, cents: 5 }, { retry: { base: 1 } })).finished();
  equal([attempts, (await pool.query("select cents from account")).rows[0]?.cents], [3, 10]);
  await kron.shutdown();
});

test("an instance that's never started can enqueue jobs in a transaction", async () => {
  const kron = createKron({ outbox: stores.url });
  const payloads: unknown[] = [];
  kron.task("receipt", ({ payload }) => void payloads.push(payload));
  await kron.start();
  process.env.DATABASE_URL = stores.url;
  const { orderReceipt } = await import(writeSample("orderReceipt"));
  await stores.pool.transaction((query) => orderReceipt((statement: string) => query(statement), 42));
  await until(() => payloads.length > 0, "the job has run");
  equal(payloads, [{ order: 42 }]);
  await kron.shutdown();
});

test("a task enqueues and schedules jobs in a transaction, and they can be awaited after the commit", async () => {
  const kron = createKron({ outbox: stores.url });
  const double = kron.task("double", ({ payload }: RunContext<number>) => 2 * payload);
  await kron.start();
  const jobs = await stores.pool.transaction(async (query) => {
    const tx = (statement: string) => query(statement);
    await double.within(tx).schedule("double:later", { after: "1h", payload: 1 });
    const halve = defineTask("halve", { schema: z.number().positive() });
    is(await codeOf(() => kron.within(tx).enqueue(halve, -1)), "KRON_PAYLOAD_INVALID");
    const batch = await double.within(tx).enqueueMany([{ payload: 5 }]);
    return [await double.within(tx).enqueue(21), await kron.tenant("acme").within(tx).enqueue(double, 4), ...batch];
  });
  equal(await Promise.all(jobs.map((job) => job.result())), [42, 8, 10]);
  is((await kron.jobs.get("double:later"))?.payload, 1);
  await kron.shutdown();
});

test.run();
