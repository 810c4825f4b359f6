/**
 * Migrates a PostgreSQL store from before format 3. No such version can be made to end its log with a snapshot, so this
 * converts a backup. It restores that into a schema of its own, and one transaction then swaps the two sets of tables.
 * The outbox stays where it is, with its rows.
 */

import { randomBytes } from "node:crypto";
import { parseStore } from "../../config/store-options.ts";
import { needsMigration } from "../../core/model/format.ts";
import { hex } from "../../journal/format/base.ts";
import { Database, type Query } from "../../postgres/database.ts";
import { throwStoreError } from "../../postgres/store-error.ts";
import { relayStatements } from "../../postgres/tables/relay-tables.ts";
import { isKronError, KronError } from "../../primitives/errors.ts";
import { PostgresStorage } from "../postgres-storage.ts";
import { restoreStore } from "../restore-store.ts";
import type { StorageOptions } from "../storage.ts";
import {
  type Migration,
  type MigrationOptions,
  needsOldVersionError,
  originalExistsError,
  requireHealthy,
} from "./migration.ts";
import { openConverted, readOldBackup } from "./old-backup.ts";
import type { OldSnapshot } from "./old-snapshot.ts";

/** Kron's tables and sequences, under every name that they've had. Others may share the schema. */
const relationPattern =
  "^(store|head|space|node|history|witness|queue_counts|relay_connection|relay_chunk|lease(_[0-9]+)?|(space_[0-9]+_)?(log|snapshot)(_[01])?)$";

/** The names that were given up when `head` was added. Beside that table, they aren't Kron's. */
const retiredPattern = /^(space|node)$|_\d/;

/** PostgreSQL cuts longer names short. */
const maxSchemaLength = 63;

interface Schemas {
  readonly schema: string;
  readonly staging: string;
  readonly original: string;
}

/**
 * Rejects with `KRON_STORE_LOCKED` if the store has a leader, or with `KRON_DATA_VERSION` and what
 * to do first.
 */
export async function migrateStore(url: string, options: MigrationOptions): Promise<Migration> {
  const { connection, schema } = parseStore(url);
  const suffixed = (suffix: string): string => `${schema.slice(0, maxSchemaLength - suffix.length)}${suffix}`;
  const schemas = {
    schema,
    staging: suffixed(`_migrating_${randomBytes(4).toString("hex")}`),
    original: suffixed("_before_migration"),
  };
  if (!(await isOld(url, options))) return { kind: "unnecessary" };

  const database = Database.open(connection);
  const query: Query = (text, values) => database.query(text, values);
  let snapshot: OldSnapshot | undefined;
  try {
    if (options.from !== undefined) snapshot = await readOldBackup(options.from);
    await requireLatest(query, schema, snapshot);
    if (await hasSchema(query, schemas.original)) throw originalExistsError(`The schema ${schemas.original}`);

    await migrateFrom(snapshot as OldSnapshot, { url, database, schemas }, options);
    return { kind: "migrated", original: schemas.original };
  } catch (error) {
    throw isKronError(error) ? error : throwStoreError(error);
  } finally {
    await snapshot?.backend.close();
    await database.close();
  }
}

async function isOld(url: string, options: MigrationOptions): Promise<boolean> {
  try {
    await withStorage(url, options, async (storage) => (await storage.read()).close());
    return false;
  } catch (error) {
    if (needsMigration(error)) return true;
    throw error;
  }
}

async function withStorage<T>(
  url: string,
  { progress, nowMs }: MigrationOptions,
  work: (storage: PostgresStorage) => Promise<T>,
): Promise<T> {
  const options: StorageOptions = {
    dataDir: "",
    progress,
    nowMs,
    onNotice: () => undefined,
    onWarning: () => undefined,
  };
  const storage = await PostgresStorage.open(url, options);
  return work(storage).finally(() => storage.close());
}

async function migrateFrom(
  snapshot: OldSnapshot,
  { url, database, schemas }: { readonly url: string; readonly database: Database; readonly schemas: Schemas },
  options: MigrationOptions,
): Promise<void> {
  const { schema, staging } = schemas;
  const stagingUrl = withSchema(url, staging);

  const backup = await openConverted({ snapshot }, options.progress);
  try {
    await database.transaction((query) => createStaging(query, schemas));
    await restoreStore(backup, stagingUrl, options.progress);
    requireHealthy(await withStorage(stagingUrl, options, (storage) => storage.examine()));

    await database.transaction(async (query) => {
      await lockTables(query, schema);
      await requireLatest(query, schema, snapshot);
      await swapTables(query, schemas);
    });
  } catch (error) {
    // If this fails too, the migration that succeeds drops it.
    await database.query(`drop schema if exists "${staging}" cascade`).catch(() => undefined);
    throw error;
  } finally {
    await backup.close();
  }
}

function withSchema(url: string, schema: string): string {
  const [base, search] = url.split(/\?(.*)/s);
  const parameters = (search?.split("&") ?? []).filter((parameter) => !/^(kron_)?schema=/.test(parameter));
  return `${base}?${[...parameters, `kron_schema=${schema}`].join("&")}`;
}

/** Marks the schemas that migrations of `schema` have created. Each has its own, so two at once don't mix. */
function stagingCommentOf(schema: string): string {
  return `An unfinished migration of ${schema}`;
}

async function createStaging(query: Query, { schema, staging }: Schemas): Promise<void> {
  await query(`create schema "${staging}"`);
  await query(`comment on schema "${staging}" is '${stagingCommentOf(schema)}'`);
}

/** Also drops what interrupted migrations have left. */
async function dropStagings(query: Query, schema: string): Promise<void> {
  const { rows } = await query(
    `select pg_catalog.quote_ident(nspname) as name from pg_catalog.pg_namespace
       where pg_catalog.obj_description(oid, 'pg_namespace') = $1`,
    [stagingCommentOf(schema)],
  );
  for (const { name } of rows) await query(`drop schema if exists ${name} cascade`);
}

async function hasSchema(query: Query, schema: string): Promise<boolean> {
  return (await query("select from pg_catalog.pg_namespace where nspname = $1", [schema])).rowCount !== 0;
}

async function listRelations(query: Query, schema: string, kinds = ["r", "S"]): Promise<string[]> {
  const { rows } = await query(
    `select relname::text as name from pg_catalog.pg_class c join pg_catalog.pg_namespace s on s.oid = relnamespace
       where nspname = $1 and relkind::text = any($2) and relname::text ~ $3 order by 1`,
    [schema, kinds, relationPattern],
  );
  const names = rows.map(({ name }) => name as string);
  return names.includes("head") ? names.filter((name) => !retiredPattern.test(name)) : names;
}

/** Keeps any version of Kron from taking over or appending, until the tables have moved. */
async function lockTables(query: Query, schema: string): Promise<void> {
  for (const name of await listRelations(query, schema, ["r"])) await query(`lock table "${schema}".${name}`);
}

/** Selects each log's ID, last entry, and whether its lease is held. The first versions spread tenants over 17 logs. */
function selectLogs(schema: string, relations: readonly string[]): string {
  const nowMs = "1000 * extract(epoch from pg_catalog.clock_timestamp())";
  if (relations.includes("head")) {
    return `select 0 as id, uuid, (select max(last) from "${schema}".log) as last,
      (select last_value from "${schema}".lease) > ${nowMs} as held from "${schema}".head`;
  }
  if (relations.includes("lease_0")) {
    return `select id, uuid, (select max(last) from "${schema}".log where space = id) as last,
      (select last_value from "${schema}".lease_0) > ${nowMs} as held from "${schema}".space where id = 0 or epoch > 0 order by id`;
  }
  return `select id, uuid, seq as last, expires > pg_catalog.clock_timestamp() as held from "${schema}".space order by id`;
}

/** Throws unless the store has no leader, and `snapshot` has everything in it. */
async function requireLatest(query: Query, schema: string, snapshot: OldSnapshot | undefined): Promise<void> {
  const [log, ...others] = (await query(selectLogs(schema, await listRelations(query, schema)))).rows;
  if (log?.held === true) {
    throw new KronError("KRON_STORE_LOCKED", "Kron is running on this store, so nothing was changed", {
      hint: "Stop every process that uses it, wait for its lease to expire, and try again",
    });
  }

  const spaces = others.filter(({ last }) => Number(last) > 0).map(({ id }) => id);
  if (spaces.length > 0) {
    const message = `This store keeps its tenants in separate logs (spaces ${spaces.join(", ")}), which can't be merged in place, so nothing was changed`;
    throw new KronError("KRON_DATA_VERSION", message, {
      hint: "For space 0 and each of those, add space=N to the URL's query string, and run `kron backup N.kron --store URL` with the version that wrote the data. Then `kron restore` each backup into a schema of its own with this version",
    });
  }

  const isLatest =
    snapshot !== undefined &&
    hex(snapshot.meta.uuid) === hex(log?.uuid as Uint8Array) &&
    snapshot.meta.appliedIndex === Number(log?.last);
  if (isLatest) return;

  const problem = snapshot ? "That isn't a backup of this store's latest changes" : "A store is migrated from a backup";
  throw needsOldVersionError(
    problem,
    'kron backup last.kron --force --store "$KRON_STORE"',
    'kron migrate --from last.kron --store "$KRON_STORE"',
  );
}

async function swapTables(query: Query, { schema, staging, original }: Schemas): Promise<void> {
  const moveAll = async (from: string, to: string): Promise<void> => {
    for (const name of await listRelations(query, from))
      await query(`alter table "${from}".${name} set schema "${to}"`);
  };

  await query(`create schema "${original}"`);
  await moveAll(schema, original);

  // The relay's function names its schema, so the relay is created anew. Its tables only hold live connections.
  await query(`drop table "${staging}".relay_connection, "${staging}".relay_chunk`);
  await moveAll(staging, schema);
  await query(`drop function if exists "${schema}".relay_exchange`);
  for (const statement of relayStatements(schema)) await query(statement);
  await dropStagings(query, schema);

  const { rowCount } = await query(
    "select from pg_catalog.pg_attribute where attrelid = pg_catalog.to_regclass($1)::oid and attname = 'made'",
    [`"${schema}".outbox`],
  );
  if (rowCount !== 0) await query(`alter table "${schema}".outbox rename column made to created_at`);
}
