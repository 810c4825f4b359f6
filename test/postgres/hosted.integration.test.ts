/** What PostgreSQL does by itself, and what a hosted one does differently. */

import { equal, is, match } from "uvu/assert";
import { PostgresServer, postgresMissing } from "../../scripts/harness/postgres-server.ts";
import { Database } from "../../src/postgres/database.ts";
import { findProblems } from "../../src/postgres/store-status.ts";
import { createKron } from "../support/runtimes.ts";
import { suite } from "../support/suite.ts";

const test = suite("a hosted database");
let server: PostgresServer;

test.skipRest(postgresMissing);
test.before(async () => {
  server = await PostgresServer.start("fsync=off", "full_page_writes=off", "autovacuum=off");
});
test.after(() => server.remove());

/** Starts a worker, runs a few small jobs, and resolves to the codes of its warnings. */
async function runJobs(schema: string, url = server.url): Promise<string[]> {
  const warnings: string[] = [];
  await using kron = createKron({ dataDir: undefined, store: { url, schema } });
  kron.on("warning", ({ code }) => warnings.push(code));
  const mail = kron.task("mail", () => undefined);
  await kron.start();
  for (const to of ["private-1", "private-2"]) await (await mail.enqueue({ to })).finished();
  return warnings;
}

async function findSampledColumns(schema: string): Promise<string> {
  await server.sql("analyze");
  const hasMarker = `concat(most_common_vals, histogram_bounds) like '%${Buffer.from("private-").toString("hex")}%'`;
  return (await server.sql(`select attname from pg_stats where schemaname = '${schema}' and ${hasMarker}`)).trim();
}

test("keeps no samples of payloads, and deletes those of an older store", async () => {
  const describeColumns = () =>
    server.sql(`select attname, attstorage, attstattarget, to_jsonb(a) -> 'attcompression' from pg_attribute a
      where attrelid = 'sampled.log'::regclass and attnum > 0 order by attnum`);
  await runJobs("sampled");
  is(await findSampledColumns("sampled"), "");

  const columns = await describeColumns();
  await server.sql("alter table sampled.log alter column frames set statistics -1");
  match(await findSampledColumns("sampled"), "frames");

  await runJobs("sampled");
  is(await findSampledColumns("sampled"), "");
  is(await describeColumns(), columns);
});

const onNeon = (timeline: string): string => `${server.url}?options=-c%20neon.timeline_id%3D${timeline}`;

test("on Neon, the server's own disk settings are no problem", async () => {
  const namesAt = async (url: string): Promise<string[]> => {
    const database = Database.open(url);
    return (await findProblems(database).finally(() => database.close())).map(({ name }) => name);
  };
  equal([await namesAt(server.url), await namesAt(onNeon("a"))], [["fsync", "full_page_writes"], []]);
});

test("on Neon, a suspension is no loss, but a new timeline or a restored dump may be", async () => {
  const resume = async (timeline: string): Promise<string[]> => {
    await server.sql("truncate neon.witness");
    return runJobs("neon", onNeon(timeline));
  };
  await runJobs("neon", onNeon("a"));
  equal(await resume("a"), []);
  equal(await resume("b"), ["KRON_CHANGES_LOST"]);
  equal(await resume("b"), []);

  await server.restore("neon", await server.dump("neon"));
  equal(await resume("b"), ["KRON_CHANGES_LOST"]);
});

test.run();
