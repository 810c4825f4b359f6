/** The option `store`: a database that several processes share, in place of files. */

import {
  isPlainObject,
  type NetworkAddress,
  optionError,
  parseAddress,
  type RawOptions,
  readOptions,
  readText,
} from "../core/options/option-parser.ts";
import type { DurationInput } from "../core/time/duration.ts";
import { parseDuration } from "../core/time/duration.ts";
import type { PgPool } from "../ports.ts";
import { describe } from "../primitives/describe.ts";

/** The database of a store. */
export interface StoreOptions {
  /** The URL of a PostgreSQL database, such as `postgres://user:password@host/database`. */
  readonly url?: string | undefined;
  /** A `Pool` of the package `pg`, in place of `url`. Kron opens its own connections with the options of that pool. */
  readonly pool?: PgPool | undefined;
  /**
   * The schema with Kron's tables; default that of `?kron_schema=` or `?schema=` in the URL, else `"kron"`. Prisma's `?schema=public` does
   * not count. Applications with different schemas share nothing.
   */
  readonly schema?: string | undefined;
  /** After this time without a sign of life, another process runs the timers; default 10 s, from 1 s. */
  readonly lease?: DurationInput | undefined;
  /** Where this process listens for the others; default: any free port at the address from which it reaches the database. */
  readonly listen?: string | undefined;
  /** Where the others reach this process, if that is not where it listens. */
  readonly advertise?: string | undefined;
  /** A name that all processes of the application have; default that in `package.json`. Kron warns if two share the schema. */
  readonly application?: string | undefined;
}

/** The database with the outbox, in which applications enqueue jobs in their own transactions. */
export type OutboxOptions = Pick<StoreOptions, "url" | "pool" | "schema">;

/** The database and schema of an outbox. */
export type OutboxSettings = Pick<StoreSettings, "place" | "schema" | "mayShareSchema">;

/** The store of a runtime, checked. */
export interface StoreSettings {
  readonly place: string | PgPool;
  readonly schema: string;
  /** Whether Kron may create its tables beside others. False if `?schema=` names the schema, as that may be meant for Prisma. */
  readonly mayShareSchema: boolean;
  readonly leaseMs: number;
  readonly listen: NetworkAddress | undefined;
  readonly advertise: NetworkAddress | undefined;
  readonly application: string | undefined;
}

/** For a schema that may belong to the application. */
export const ownSchemaHint = "Give Kron a schema of its own: add kron_schema=kron to the parameters of the URL";

const names: ReadonlySet<string> = new Set(["url", "pool", "schema", "lease", "listen", "advertise", "application"]);
const outboxNames: ReadonlySet<string> = new Set(["url", "pool", "schema"]);

/** Reads the option. Throws `KRON_OPTION_INVALID` and `KRON_DURATION_INVALID`. */
export function readStore(value: unknown): StoreSettings {
  const given = isPlainObject(value) ? value : { url: value };
  const { lease = "10s", listen, advertise, application, ...database } = readOptions(given, "store", "store.", names);
  return {
    ...readDatabase("store", database),
    leaseMs: parseDuration(lease, "store.lease", { minMs: 1_000, maxMs: 3_600_000 }),
    listen: listen === undefined ? undefined : readAddress(listen, "store.listen"),
    advertise: advertise === undefined ? undefined : readAddress(advertise, "store.advertise"),
    application: application === undefined ? undefined : readText(application, "store.application", 200),
  };
}

/** Reads the option `outbox`. Throws `KRON_OPTION_INVALID`. */
export function readOutbox(value: unknown): OutboxSettings {
  const given = isPlainObject(value) ? value : { url: value };
  return readDatabase("outbox", readOptions(given, "outbox", "outbox.", outboxNames));
}

function readDatabase(option: string, { url, pool, schema }: RawOptions): OutboxSettings {
  const place = readPlace(option, url, pool);
  const parameters = new URLSearchParams(typeof place === "string" ? /\?([^#]*)/.exec(place)?.[1] : undefined);
  const own = schema ?? parameters.get("kron_schema") ?? undefined;
  if (own !== undefined) return { place, schema: readSchema(option, own), mayShareSchema: true };
  // Prisma writes `?schema=public` into each URL. The tables of the application are there, and Prisma drops those that it does not know.
  const named = parameters.get("schema") || "public";
  if (named === "public") return { place, schema: "kron", mayShareSchema: true };
  return { place, schema: readSchema(option, named, ownSchemaHint), mayShareSchema: false };
}

function readPlace(option: string, url: unknown, pool: unknown): string | PgPool {
  if (pool === undefined) return readUrl(option, url);
  if (url !== undefined) throw optionError(`${option}.pool`, `Expected ${option}.url or ${option}.pool, got both`);
  const { query, connect } = (pool ?? {}) as Partial<PgPool>;
  if (typeof query === "function" && typeof connect === "function") return pool as PgPool;
  const expected = `Expected ${option}.pool to be a Pool of the package pg, got ${describe(pool)}`;
  throw optionError(`${option}.pool`, expected);
}

function readUrl(option: string, url: unknown): string {
  // An undefined store is an error too: each machine would use its own files, and run all timers.
  if (typeof url === "string" && /^postgres(ql)?:\/\//.test(url)) return url;
  // A URL may contain a password.
  const found = typeof url === "string" ? "another string" : describe(url);
  const hint = String(url).startsWith("prisma")
    ? "Only Prisma can use this URL; give the direct one, such as postgres://user:password@host/database"
    : `Write ${option}: process.env.DATABASE_URL, with a value such as postgres://user:password@host/database`;
  throw optionError(option, `Expected ${option} to be the URL of a PostgreSQL database, got ${found}`, hint);
}

/** A name that means the same with and without quotes in SQL, unless it is a keyword. */
function readSchema(option: string, value: unknown, hint?: string): string {
  const schema = readText(value, `${option}.schema`, 63);
  if (/^[a-z_][a-z0-9_]*$/.test(schema) && !schema.startsWith("pg_")) return schema;
  throw optionError(`${option}.schema`, `Expected ${option}.schema to have only a-z, 0-9 and _, got "${schema}"`, hint);
}

function readAddress(value: unknown, option: string): NetworkAddress {
  return parseAddress(readText(value, option), option, "Write 10.0.0.1:7381");
}
