/** A store behind PgBouncer, where consecutive statements may use different server connections. */

import { is, match } from "uvu/assert";
import { PostgresServer } from "../../scripts/harness/postgres-server.ts";
import { poolerMissing, startPooler } from "../support/pooler.ts";
import { createKron } from "../support/runtimes.ts";
import { suite } from "../support/suite.ts";

const test = suite("postgres pooler");

test.skipRest(poolerMissing);

test("two instances work through a pooler in transaction mode, and statement mode is rejected", async () => {
  const server = await PostgresServer.start("fsync=off");
  const pooler = await startPooler(server, "transaction");
  const [first, second] = [createKron, createKron].map((create) => create({ dataDir: undefined, store: pooler.url }));
  for (const kron of [first, second]) {
    kron?.task("double", ({ payload }) => Number(payload) * 2);
    await kron?.start();
  }
  const jobs =
    (await second?.enqueueMany(Array.from({ length: 100 }, (_, payload) => ({ task: "double", payload })))) ?? [];
  const results = await Promise.all(jobs.map((job) => job.finished()));
  is(
    results.reduce((sum, { result }) => sum + Number(result), 0),
    9_900,
  );
  await first?.checkpoint();
  await first?.shutdown();
  is(await second?.jobs.count(), 100);
  await second?.shutdown();
  await pooler.stop();
  const strict = await startPooler(server, "statement");
  const rejection = await createKron({ dataDir: undefined, store: strict.url })
    .start()
    .catch((error) => error);
  match(`${rejection?.message} ${rejection?.hint}`, /rejected a statement: .* pool_mode = transaction/);
  await strict.stop();
  await server.remove();
});

test.run();
