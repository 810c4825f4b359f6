/** Inspects a store without a running app: its size, its leader, and whether the database's settings are durable. */

import { KronError } from "../primitives/errors.ts";
import type { Database } from "./database.ts";
import { formatLeader, parsePresence } from "./leader-presence.ts";
import { neonTimelineSql } from "./neon.ts";
import { throwStoreError } from "./store-error.ts";
import { LogTable } from "./tables/log-table.ts";
import { findSnapshot } from "./tables/snapshots.ts";

export interface StoreSummary {
  readonly schema: string;
  /** Total size of the tables and their indexes. */
  readonly bytes: number;
  /** The leader's host name and PID, or null if there is no leader. */
  readonly leader: string | null;
  /** Increases with each new leader. */
  readonly epoch: number;
  readonly entries: number;
  /** The last entry covered by the latest snapshot, or 0 if there is no snapshot. */
  readonly snapshotEntries: number;
}

/** A problem with the database server's configuration. */
export interface StoreProblem {
  readonly name: string;
  /** Whether it could lose committed changes. */
  readonly isCritical: boolean;
  readonly message: string;
  readonly hint: string;
}

const minVersion = 12;

/** Summarizes the store. Rejects with `KRON_STORE_FAILED` or `KRON_JOURNAL_CORRUPT`. */
export async function readStoreSummary(database: Database, schema: string): Promise<StoreSummary> {
  const text = `select pg_catalog.sum(pg_catalog.pg_total_relation_size(c.oid))::text as bytes from pg_catalog.pg_class c
    join pg_catalog.pg_namespace n on n.oid = c.relnamespace where n.nspname = $1 and c.relkind = 'r'`;
  const { rows } = await database.query(text, [schema]).catch(throwStoreError);

  const table = new LogTable(database, schema, 0);
  const head = await table.head();
  const leader = parsePresence(head);

  return {
    schema,
    bytes: Number(rows[0]?.bytes ?? 0),
    leader: leader === undefined ? null : formatLeader(leader),
    epoch: head.epoch,
    entries: await table.lastSeq(),
    snapshotEntries: (await findSnapshot(table))?.seq ?? 0,
  };
}

/**
 * Checks the server for an unsupported version and for settings that could lose committed changes. Rejects with
 * `KRON_STORE_FAILED`.
 */
export async function findProblems(database: Database): Promise<StoreProblem[]> {
  const { rows } = await database
    .query(
      `select pg_catalog.current_setting('server_version_num')::int / 10000 as version,
        pg_catalog.current_setting('synchronous_commit') as commit, pg_catalog.current_setting('fsync') as fsync,
        pg_catalog.current_setting('full_page_writes') as pages, pg_catalog.current_setting('synchronous_standby_names') as names,
        (select pg_catalog.count(*)::int from pg_catalog.pg_stat_replication) as standbys, ${neonTimelineSql} is null as has_own_disk`,
    )
    .catch(throwStoreError);
  const { version, commit, fsync, pages, names, standbys, has_own_disk: hasOwnDisk } = rows[0] ?? {};

  const problems: (StoreProblem | false)[] = [
    Number(version) < minVersion && {
      name: "version",
      isCritical: false,
      message: `PostgreSQL ${version} is older than ${minVersion}`,
      hint: "Upgrade the server",
    },
    commit === "off" && {
      name: "synchronous_commit",
      isCritical: true,
      message: "The server acknowledges commits before they reach disk",
      hint: 'Run `alter role … set synchronous_commit = on`, or set Kron\'s durability option to "everysec"',
    },
    hasOwnDisk === true &&
      fsync === "off" && {
        name: "fsync",
        isCritical: true,
        message: "The server doesn't sync to disk, so a crash could corrupt the whole database",
        hint: "Set fsync = on",
      },
    hasOwnDisk === true &&
      pages === "off" && {
        name: "full_page_writes",
        isCritical: true,
        message: "A crash could leave partially written pages",
        hint: "Set full_page_writes = on, unless your file system prevents torn writes",
      },
    Number(standbys) > 0 &&
      names === "" && {
        name: "synchronous_standby_names",
        isCritical: true,
        message: "Replication is asynchronous, so a failover could lose the latest changes",
        hint: "Set synchronous_standby_names, for example to 'ANY 1 (*)'",
      },
  ];

  return problems.filter((problem) => problem !== false);
}

/**
 * Throws `KRON_STORE_UNUSABLE` if `synchronous_commit` is off. Other unsafe settings, such as `fsync = off`, don't
 * block startup.
 */
export async function requireSafeCommits(database: Database): Promise<void> {
  const problem = (await findProblems(database)).find(({ name }) => name === "synchronous_commit");
  if (problem !== undefined) throw new KronError("KRON_STORE_UNUSABLE", problem.message, { hint: problem.hint });
}
