/**
 * The `queue_counts` table, where the leader publishes each queue's counts for SQL clients, such as autoscalers. Kron
 * never reads it.
 */

import { codeOf } from "../../primitives/errors.ts";
import type { Database } from "../database.ts";

/** One queue's row. The counts are those of `QueueCounts`. */
export interface QueueRow {
  readonly name: string;
  readonly waiting: number;
  readonly scheduled: number;
  readonly running: number;
  readonly retrying: number;
  readonly dead: number;
  readonly isPaused: boolean;
  /** The earliest due time among the waiting, scheduled, and retrying jobs. */
  readonly oldestDueMs: number | undefined;
}

const valueColumns = ["waiting", "scheduled", "running", "retrying", "dead", "is_paused", "oldest_due_at"];

/** Returns the statement that creates the table. */
export function queueCountsStatement(schema: string): string {
  return `create table "${schema}".queue_counts (name text primary key, waiting int not null, scheduled int not null,
    running int not null, retrying int not null, dead int not null, is_paused boolean not null, oldest_due_at timestamptz)
    with (vacuum_truncate = false)`;
}

/**
 * Makes the table match `rows`, unless the leader of `epoch` has been replaced. Only writes those that differ. Rejects
 * with database errors.
 */
export async function replaceQueueRows(
  { database, schema }: { readonly database: Database; readonly schema: string },
  epoch: number,
  rows: readonly QueueRow[],
): Promise<void> {
  const names = await findStoredNames(database, rows);
  const table = `"${schema}".queue_counts`;
  const isLeader = `(select epoch = $2 from "${schema}".head)`;
  await database.query(
    `with latest as (
       select name, waiting, scheduled, running, retrying, dead, "isPaused", pg_catalog.to_timestamp("oldestDueMs" / 1000::float8)
       from pg_catalog.json_to_recordset($1) as given (name text, waiting int, scheduled int, running int, retrying int, dead int,
         "isPaused" boolean, "oldestDueMs" float8)
     ), removed as (delete from ${table} where ${isLeader} and name not in (select name from latest))
     insert into ${table} select * from latest where ${isLeader} except select * from ${table}
     on conflict (name) do update set ${valueColumns.map((column) => `${column} = excluded.${column}`).join(", ")}`,
    [JSON.stringify(rows.map((row) => ({ ...row, name: names.get(row.name) }))), epoch],
  );
}

const untranslatableCharacter = "22P05";
const nonAscii = /[^ -~]/g;
const storedNames = new WeakMap<Database, ReadonlyMap<string, string>>();

/** A name that the database's encoding can't hold would fail every row's update, so it's stored with `\uXXXX` escapes. */
async function findStoredNames(database: Database, rows: readonly QueueRow[]): Promise<ReadonlyMap<string, string>> {
  const known = storedNames.get(database);
  const names = new Map<string, string>();
  for (const { name } of rows) names.set(name, known?.get(name) ?? (await toStoredName(database, name)));
  storedNames.set(database, names);
  return names;
}

async function toStoredName(database: Database, name: string): Promise<string> {
  const escaped = name.replace(nonAscii, (unit) => `\\u${unit.charCodeAt(0).toString(16).padStart(4, "0")}`);
  if (escaped === name) return name;

  try {
    await database.query("select $1::text", [name]);
    return name;
  } catch (error) {
    if (codeOf(error) !== untranslatableCharacter) throw error;
    return escaped;
  }
}
