/**
 * Neon commits to storage nodes of its own, and discards the server's disk whenever it suspends. So `fsync` means nothing
 * there, and an empty `witness` is routine. A restore or a branch has a new **timeline**, which tells them apart.
 */

import type { Database } from "./database.ts";

/** The SQL expression for the timeline's ID, which is null on any other server. */
export const neonTimelineSql = "nullif(pg_catalog.current_setting('neon.timeline_id', true), '')";

/**
 * Stores the timeline, and resolves to whether the last leader had stored the same one. As with `witness`, a row from a
 * dump has a different `xmin`. Rejects with the driver's error, such as if the role can't create the table.
 */
export async function recordTimeline(database: Database, schema: string): Promise<boolean> {
  const table = `"${schema}".neon_timeline`;
  const { rows } = await database.query("select pg_catalog.to_regclass($1) is null as missing", [table]);
  if (rows[0]?.missing === true) {
    await database.query(`create table ${table} (id int primary key default 0 check (id = 0), timeline text not null,
      xact bigint not null default pg_catalog.txid_current())`);
  }

  const { rowCount } = await database.query(
    `insert into ${table} as stored (timeline) values (${neonTimelineSql})
     on conflict (id) do update set timeline = excluded.timeline, xact = excluded.xact
     where stored.timeline <> excluded.timeline or stored.xmin::text::bigint <> stored.xact % 4294967296`,
  );
  return rowCount === 0;
}
