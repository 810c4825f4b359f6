/** Spaces in a PostgreSQL of the tests, and a way to lose the answers of the server. */

import type { PgPool, PgResult } from "../../src/ports.ts";
import { Database } from "../../src/postgres/database.ts";
import { migrate } from "../../src/postgres/schema.ts";
import { Space } from "../../src/postgres/space.ts";
import { systemClock, systemRandom } from "../../src/system/system.ts";
import type { PostgresServer } from "../support/postgres-server.ts";

let schemas = 0;

/** An unused space. `place` is the address of its database, if not the direct one. Its database has to be closed. */
export async function freshSpace(server: PostgresServer, leaseMs = 60_000): Promise<Space> {
  schemas += 1;
  const schema = `space_${schemas}`;
  const database = Database.open(server.url);
  await migrate(database, { schema, mayShareSchema: true }, { clock: systemClock(), random: systemRandom() });
  return new Space(database, schema, leaseMs);
}

/** What happens to a statement: `lost` has it carried out and its answer lost, `unsent` has it never arrive. */
export type Fault = "none" | "lost" | "unsent" | Error;

/** The same space over connections that fail as `faultOf` says. */
export function faultySpace(space: Space, faultOf: (text: string) => Fault): Space {
  const reset = (): Error => Object.assign(new Error("Connection terminated unexpectedly"), { code: "ECONNRESET" });
  const query = async (text: string, values: unknown[] = []): Promise<PgResult> => {
    const fault = faultOf(text);
    if (fault instanceof Error) throw fault;
    if (fault === "unsent") throw reset();
    const result = await space.database.query(text, values);
    if (fault === "lost") throw reset();
    return result;
  };
  const pool: PgPool = { query, connect: () => Promise.reject(reset()) };
  return new Space(Database.open(pool), space.schema, space.leaseMs);
}
