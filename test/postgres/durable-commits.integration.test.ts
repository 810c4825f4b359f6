import { equal } from "uvu/assert";
import { PostgresServer, postgresMissing } from "../../scripts/harness/postgres-server.ts";
import { LogTable } from "../../src/postgres/tables/log-table.ts";
import { commitToOutbox } from "../../src/postgres/tables/outbox-table.ts";
import { suite } from "../support/suite.ts";
import { databaseOver, freshLogTable } from "./log-tables.ts";

const test = suite("durable commits");
test.skipRest(postgresMissing);

let server: PostgresServer;
let shared: LogTable;

test.before(async () => {
  server = await PostgresServer.start("synchronous_commit=off");
  shared = await freshLogTable(server);
  await shared.database.query(`create table ${shared.schema}.outbox (job json)`);
});

test.after(async () => {
  await shared.database.close();
  await server.remove();
});

/** Runs `write` in a transaction, and checks the setting that it's about to commit with. */
function assertSynchronous<Result>(write: (table: LogTable) => Promise<Result>): Promise<Result> {
  return shared.database.transaction(async (query) => {
    const result = await write(new LogTable(databaseOver(query), shared.schema, 60_000));
    equal((await query("show synchronous_commit")).rows, [{ synchronous_commit: "on" }], String(write));
    return result;
  });
}

test("every write that Kron relies on overrides synchronous_commit", async () => {
  const restoredEpoch = await assertSynchronous((table) =>
    table.startAfter(1, 1, (text, values) => table.database.query(text, values)),
  );
  const term = await assertSynchronous((table) => table.acquire(restoredEpoch));
  const epoch = term?.epoch ?? 0;

  await assertSynchronous((table) => table.append(1, 2, epoch, new Uint8Array(8), true));
  await assertSynchronous((table) => table.findTermEnd(epoch));
  await assertSynchronous(({ database, schema }) =>
    commitToOutbox(database, schema, ["{}"], new AbortController().signal),
  );
});

test.run();
