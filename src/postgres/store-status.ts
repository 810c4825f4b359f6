/** Facts about a store that need no application: size, owner, and whether the database keeps confirmed changes. */

import { type Database, throwStoreError } from "./database.ts";
import { LogTable } from "./tables/log-table.ts";
import { findCopy } from "./tables/snapshots.ts";

/** A summary of a store. */
export interface StoreFacts {
  readonly schema: string;
  /** Size of all tables with their indexes. */
  readonly bytes: number;
  /** The address of the process that runs the timers; null if there is none. */
  readonly owner: string | null;
  /** Grows with each owner. */
  readonly epoch: number;
  readonly entries: number;
  /** The entry of the newest copy of the state; 0 if there is none. */
  readonly copiedEntries: number;
}

/** A problem of the database. */
export interface StoreProblem {
  readonly name: string;
  /** Whether confirmed changes may be lost. */
  readonly isGrave: boolean;
  readonly message: string;
  readonly hint: string;
}

const versionMin = 12;

/** Reads them. Rejects with `KRON_STORE_FAILED`. */
export async function readStoreFacts(database: Database, schema: string): Promise<StoreFacts> {
  const text = `select sum(pg_total_relation_size(c.oid))::text as bytes from pg_class c
    join pg_namespace n on n.oid = c.relnamespace where n.nspname = $1 and c.relkind = 'r'`;
  const { rows } = await database.query(text, [schema]).catch(throwStoreError);
  const table = new LogTable(database, schema, 0);
  const { epoch, address, isOwned } = await table.head();
  const { host, port } = JSON.parse(address ?? "{}") as { host?: string; port?: number };
  const owner = isOwned && host !== undefined ? `${host}:${port}` : null;
  return {
    schema,
    bytes: Number(rows[0]?.bytes ?? 0),
    owner,
    epoch,
    entries: await table.lastSeq(),
    copiedEntries: (await findCopy(table))?.seq ?? 0,
  };
}

/** Checks the settings of the server that could lose confirmed changes. Rejects with `KRON_STORE_FAILED`. */
export async function findProblems(database: Database): Promise<StoreProblem[]> {
  const { rows } = await database
    .query(
      `select current_setting('server_version_num')::int / 10000 as version,
        current_setting('synchronous_commit') as commit, current_setting('fsync') as fsync,
        current_setting('full_page_writes') as pages, current_setting('synchronous_standby_names') as names,
        (select count(*)::int from pg_stat_replication) as standbys`,
    )
    .catch(throwStoreError);
  const { version, commit, fsync, pages, names, standbys } = rows[0] ?? {};
  const problems: (StoreProblem | false)[] = [
    Number(version) < versionMin && {
      name: "version",
      isGrave: false,
      message: `PostgreSQL ${version} is older than ${versionMin}`,
      hint: "Update the server",
    },
    commit === "off" && {
      name: "synchronous_commit",
      isGrave: true,
      message: "The server confirms changes before they are on its disk",
      hint: 'Run `alter role … set synchronous_commit = on`, or give Kron the option durability: "everysec"',
    },
    fsync === "off" && {
      name: "fsync",
      isGrave: true,
      message: "The server does not wait for its disk, and a crash may damage all data",
      hint: "Set fsync = on",
    },
    pages === "off" && {
      name: "full_page_writes",
      isGrave: true,
      message: "A crash may damage pages that are half written",
      hint: "Set full_page_writes = on, unless the file system prevents this",
    },
    Number(standbys) > 0 &&
      names === "" && {
        name: "synchronous_standby_names",
        isGrave: true,
        message: "The standbys may lack the latest changes when one takes over",
        hint: "Set synchronous_standby_names, for example to 'ANY 1 (*)'",
      },
  ];
  return problems.filter((problem) => problem !== false);
}
