/** Log tables for tests, with optional fault injection. */

import type { PostgresServer } from "../../scripts/harness/postgres-server.ts";
import type { PgPool, PgResult } from "../../src/ports.ts";
import { Database } from "../../src/postgres/database.ts";
import { LogTable } from "../../src/postgres/tables/log-table.ts";
import { migrate } from "../../src/postgres/tables/schema.ts";
import { systemClock, systemRandom } from "../../src/system/system.ts";

let schemaCount = 0;

/** Creates an empty log in a new schema. The caller must close its database. */
export async function freshLogTable(server: PostgresServer, leaseMs = 60_000): Promise<LogTable> {
  schemaCount += 1;
  const schema = `log_${schemaCount}`;
  const database = Database.open(server.url);
  await migrate(database, { schema, mayShareSchema: true }, { clock: systemClock(), random: systemRandom() });
  return new LogTable(database, schema, leaseMs);
}

/**
 * How a statement fails: `lost` executes it and drops the response, `unsent` drops the request, and an error is thrown
 * as is.
 */
export type Fault = "none" | "lost" | "unsent" | Error;

/** Wraps `table` so that each statement fails as `chooseFault` specifies. */
export function faultyLogTable(table: LogTable, chooseFault: (sql: string) => Fault): LogTable {
  const reset = (): Error => Object.assign(new Error("Connection terminated unexpectedly"), { code: "ECONNRESET" });
  const query = async (sql: string, values: unknown[] = []): Promise<PgResult> => {
    const fault = chooseFault(sql);
    if (fault instanceof Error) throw fault;
    if (fault === "unsent") throw reset();
    const result = await table.database.query(sql, values);
    if (fault === "lost") throw reset();
    return result;
  };
  return new LogTable(databaseOver(query), table.schema, table.leaseMs);
}

/** Returns a database whose statements all go to `query`. */
export function databaseOver(query: PgPool["query"]): Database {
  return Database.open({ query, connect: async () => ({ query, release: () => undefined }) });
}
