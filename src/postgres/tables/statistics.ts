/** `analyze` copies small values into `pg_statistic`, where erasure can't reach them, so we turn it off for jobs' data. */

import type { Database, Query } from "../database.ts";

/** These are all `bytea`. The outbox's `job` is `json`, of which PostgreSQL keeps no samples. */
const columns = [
  ["log", "frames"],
  ["snapshot", "bytes"],
  ["history", "block"],
  ["history", "terms"],
  ["relay_chunk", "bytes"],
] as const;

const storageNames: Readonly<Record<string, string>> = { p: "plain", e: "external", m: "main", x: "extended" };

/** Returns the statements for tables that have just been created. */
export function noStatisticsStatements(schema: string): string[] {
  return columns.map(([table, column]) => `alter table "${schema}".${table} alter column ${column} set statistics 0`);
}

/**
 * Turns statistics off in an older store, and deletes the samples, if this role owns the tables. Rejects with the
 * driver's error, such as if a dump has them locked.
 */
export async function dropStatistics(database: Database, schema: string): Promise<void> {
  const { rows } = await database.query(
    `select relname, attname from pg_catalog.pg_attribute join pg_catalog.pg_class c on c.oid = attrelid
       join pg_catalog.pg_namespace n on n.oid = relnamespace
     where nspname = $1 and attstattarget::int4 is distinct from 0 and pg_catalog.pg_has_role(relowner, 'usage')
       and relname::text || '.'::text || attname::text = any (pg_catalog.string_to_array($2, ' '))`,
    [schema, columns.map((name) => name.join(".")).join(" ")],
  );

  for (const { relname, attname } of rows)
    await database.transaction((query) => dropFromColumn(query, schema, String(relname), String(attname)));
}

async function dropFromColumn(query: Query, schema: string, table: string, column: string): Promise<void> {
  const alter = (change: string) => query(`alter table "${schema}".${table} alter column ${column} ${change}`);
  // While we wait for a lock, so does the leader.
  await query("set local lock_timeout = '500ms'");
  await alter("set statistics 0");

  // Servers before version 14 have no `attcompression`.
  const { rows } = await query(
    `select attstorage::text as storage, pg_catalog.to_jsonb(a) ->> 'attcompression'::text as compression
     from pg_catalog.pg_attribute a where attrelid = pg_catalog.to_regclass($1)::oid and attname = $4
       and exists (select from pg_catalog.pg_stats where (schemaname, tablename, attname) = ($2, $3, $4))`,
    [`"${schema}".${table}`, schema, table, column],
  );
  const [sampled] = rows;
  if (sampled === undefined) return;

  // This is the only way for an owner to delete samples. It rewrites no rows, but resets how new ones are stored.
  await alter("type bytea");
  await alter(`set storage ${storageNames[String(sampled.storage)]}`);
  if (sampled.compression === "l") await alter("set compression lz4");
}
