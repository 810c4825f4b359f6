/** Logs in a PostgreSQL of the tests, and a way to lose the answers of the server. */

import type { PgPool, PgResult } from "../../src/ports.ts";
import { Database } from "../../src/postgres/database.ts";
import { LogTable } from "../../src/postgres/tables/log-table.ts";
import { migrate } from "../../src/postgres/tables/schema.ts";
import { systemClock, systemRandom } from "../../src/system/system.ts";
import type { PostgresServer } from "../support/postgres-server.ts";

let schemas = 0;

/** An empty log in a new schema. The caller must close its database. */
export async function freshLogTable(server: PostgresServer, leaseMs = 60_000): Promise<LogTable> {
  schemas += 1;
  const schema = `log_${schemas}`;
  const database = Database.open(server.url);
  await migrate(database, { schema, mayShareSchema: true }, { clock: systemClock(), random: systemRandom() });
  return new LogTable(database, schema, leaseMs);
}

/** What happens to a statement: `lost` has it carried out and its answer lost, `unsent` has it never arrive. */
export type Fault = "none" | "lost" | "unsent" | Error;

/** The same log over connections that fail as `faultOf` says. */
export function faultyLogTable(table: LogTable, faultOf: (text: string) => Fault): LogTable {
  const reset = (): Error => Object.assign(new Error("Connection terminated unexpectedly"), { code: "ECONNRESET" });
  const query = async (text: string, values: unknown[] = []): Promise<PgResult> => {
    const fault = faultOf(text);
    if (fault instanceof Error) throw fault;
    if (fault === "unsent") throw reset();
    const result = await table.database.query(text, values);
    if (fault === "lost") throw reset();
    return result;
  };
  const pool: PgPool = { query, connect: () => Promise.reject(reset()) };
  return new LogTable(Database.open(pool), table.schema, table.leaseMs);
}
