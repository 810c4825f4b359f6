/**
 * The tables of a store. Their document is docs/postgres-format.md.
 *
 *     store                     one row: version of the tables, and the secret that nodes know each other by
 *     space                     one row for each log: where it ends, and which node may write to it
 *     log_0, log_1              entries. Written in turn, and emptied as a whole, so that no dead rows remain
 *     snapshot_0, snapshot_1    the state as of an entry, in parts; used in turn, too
 *
 * The timers of tenants are spread over further spaces. Each has a row in `space` and these four tables of its own, so that each can be
 * emptied by itself. They are made when the first of their tenants has a timer.
 *
 *     node                      the processes that share these spaces out among themselves
 *     outbox                    jobs of the transactions of applications: see `outbox-table.ts`
 */

import { type OutboxSettings, ownSchemaHint } from "../config/store-options.ts";
import { codeOf, isKronError, KronError } from "../core/errors.ts";
import { laterVersionError } from "../core/format.ts";
import type { Clock, Random } from "../ports.ts";
import { pause } from "../system/waiting.ts";
import { type Database, type Query, throwStoreError } from "./database.ts";

/** The version of the tables. */
export const schemaVersion = 1;

/** Spaces of tenants, numbered from 1. It must not change, as a tenant would be looked for in another space. */
export const tenantSpaceCount = 16;

/** A table of one space. */
export type SpaceTable = `log_${0 | 1}` | `snapshot_${0 | 1}`;

const spaceTables: readonly SpaceTable[] = ["log_0", "log_1", "snapshot_0", "snapshot_1"];

/** The name of a table of a space, without the schema. */
export function tableOf(space: number, name: SpaceTable): string {
  return space === 0 ? name : `space_${space}_${name}`;
}

/** The schema for Kron's tables. */
export type SchemaPlace = Pick<OutboxSettings, "schema" | "mayShareSchema">;

const ownTables = "^(store|space|node|outbox|(space_[0-9]+_)?(log|snapshot)_[01])$";
const outboxColumns = ["id", "made", "job", "error"];
const secretBytes = 32;
const uuidBytes = 16;
const triesMax = 10;
const pauseMs = 100;

/**
 * The secret of the store in `schema`: 32 bytes by which its nodes know each other. Undefined if there are no tables. Rejects with
 * `KRON_DATA_VERSION` for another version.
 */
export async function readSecret(database: Database, schema: string): Promise<Uint8Array | undefined> {
  try {
    const { rows } = await database.query(`select version, secret from "${schema}".store`);
    const [row] = rows;
    if (row === undefined) return undefined;
    if (row.version !== schemaVersion)
      throw laterVersionError(`tables of version ${row.version} in the schema ${schema}`);
    return new Uint8Array(row.secret as Buffer);
  } catch (error) {
    // No such schema, no such table.
    if (codeOf(error) === "3F000" || codeOf(error) === "42P01") return undefined;
    // No such column.
    if (codeOf(error) === "42703") throw foreignTable(schema, "store");
    if (isKronError(error)) throw error;
    throwStoreError(error);
  }
}

/** Creates missing tables, and returns the secret. Several nodes may do this at the same time. */
export async function migrate(
  database: Database,
  place: SchemaPlace,
  { clock, random }: { readonly clock: Clock; readonly random: Random },
): Promise<Uint8Array> {
  const { schema } = place;
  const make = async (query: Query): Promise<void> => {
    await makeSchema(query, place);
    for (const statement of [...storeStatements(schema), ...spaceStatements(schema, 0)]) await query(statement);
    const secret = Buffer.from(random.bytes(secretBytes));
    await query(`insert into "${schema}".store (version, secret) values ($1, $2)`, [schemaVersion, secret]);
    await query(`insert into "${schema}".space (id, uuid) values (0, $1)`, [Buffer.from(random.bytes(uuidBytes))]);
  };
  return untilMade(database, schema, clock, () => readSecret(database, schema), make);
}

/** Creates the tables of a space of tenants, unless they exist. Rejects with `KRON_STORE_FAILED` and `KRON_STORE_UNUSABLE`. */
export async function makeTenantSpace(
  database: Database,
  schema: string,
  space: number,
  { clock, random }: { readonly clock: Clock; readonly random: Random },
): Promise<void> {
  const find = async (): Promise<true | undefined> => {
    const { rows } = await database
      .query(`select 1 from "${schema}".space where id = $1`, [space])
      .catch(throwStoreError);
    return rows.length > 0 || undefined;
  };
  const make = async (query: Query): Promise<void> => {
    await query(`create table if not exists "${schema}".node
      (id text primary key, spaces int not null, expires timestamptz not null)`);
    for (const statement of spaceStatements(schema, space)) await query(statement);
    const uuid = Buffer.from(random.bytes(uuidBytes));
    await query(`insert into "${schema}".space (id, uuid) values ($1, $2)`, [space, uuid]);
  };
  await untilMade(database, schema, clock, find, make);
}

/** Creates the table of the outbox, unless it exists. Rejects with `KRON_STORE_FAILED` and `KRON_STORE_UNUSABLE`. */
export async function makeOutbox(database: Database, place: SchemaPlace, clock: Clock): Promise<void> {
  const { schema } = place;
  const find = async (): Promise<true | undefined> => {
    const text = "select attname from pg_attribute where attrelid = to_regclass($1)";
    const { rows } = await database.query(text, [`"${schema}".outbox`]).catch(throwStoreError);
    if (rows.length === 0) return undefined;
    if (outboxColumns.every((name) => rows.some(({ attname }) => attname === name))) return true;
    throw foreignTable(schema, "outbox");
  };
  const make = async (query: Query): Promise<void> => {
    await makeSchema(query, place);
    await query(`create table "${schema}".outbox (
      id bigint generated always as identity primary key, made timestamptz not null default clock_timestamp(),
      job json not null, error text)`);
  };
  await untilMade(database, schema, clock, find, make);
}

/** Creates the schema, unless it exists. Rejects with `KRON_STORE_UNUSABLE` if it has other tables, and Kron may not share it. */
async function makeSchema(query: Query, { schema, mayShareSchema }: SchemaPlace): Promise<void> {
  const { rows } = await query(
    `select (select min(relname::text) from pg_class where relnamespace = s.oid and relkind in ('r', 'p') and relname !~ $2) as other
       from pg_namespace s where nspname = $1`,
    [schema, ownTables],
  );
  const [found] = rows;
  // `if not exists` would need the right to create a schema, also if it is there.
  if (found === undefined) await query(`create schema "${schema}"`);
  else if (found.other !== null && !mayShareSchema) throw foreignTable(schema, String(found.other));
}

/** The error for a schema with a table that Kron has not made. */
function foreignTable(schema: string, table: string): KronError {
  const message = `Expected only tables of Kron in the schema ${schema}, found a table ${table} of another program`;
  return new KronError("KRON_STORE_UNUSABLE", message, { hint: ownSchemaHint });
}

/** Returns the result of `find`. Calls `make` in a transaction until there is one. */
async function untilMade<Found>(
  database: Database,
  schema: string,
  clock: Clock,
  find: () => Promise<Found | undefined>,
  make: (query: Query) => Promise<void>,
): Promise<Found> {
  for (let tries = triesMax; ; tries -= 1) {
    const found = await find();
    if (found !== undefined) return found;
    try {
      await database.transaction(make);
    } catch (error) {
      if (isKronError(error)) throw error;
      if (codeOf(error) === "42501") throw forbidden(schema, error);
      // Another node may have created them.
      if (tries === 1) throwStoreError(error);
      await pause(clock, pauseMs);
    }
  }
}

function forbidden(schema: string, cause: unknown): KronError {
  return new KronError("KRON_STORE_UNUSABLE", `The database user has no right to create the tables of ${schema}`, {
    cause,
    hint: "Run `kron store migrate` once, with a user who has that right",
  });
}

function spaceStatements(schema: string, space: number): readonly string[] {
  const log = `(space int not null, first bigint not null, last bigint not null, epoch bigint not null,
    frames bytea not null, primary key (space, last))`;
  const snapshot = `(space int not null, seq bigint not null, epoch bigint not null, part int not null,
    bytes bytea not null, primary key (space, seq, epoch, part))`;
  return spaceTables.flatMap((name) => {
    const [columns, bytes] = name.startsWith("log") ? [log, "frames"] : [snapshot, "bytes"];
    const table = `"${schema}".${tableOf(space, name)}`;
    // Compression would cost the server more time than it saves.
    return [`create table ${table} ${columns}`, `alter table ${table} alter column ${bytes} set storage external`];
  });
}

function storeStatements(schema: string): readonly string[] {
  return [
    `create table "${schema}".store (version int not null, secret bytea not null)`,
    `create unique index on "${schema}".store ((true))`,
    // This row is updated with each append. There is space for the new version on the same page, and no index changes.
    `create table "${schema}".space (id int primary key, uuid bytea not null, seq bigint not null default 0,
      epoch bigint not null default 0, address text, expires timestamptz not null default '-infinity'
    ) with (fillfactor = 20)`,
  ];
}
