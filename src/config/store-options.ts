/** The `store` and `outbox` options, which point Kron at a PostgreSQL database. */

import { optionError, parseInteger, parseNonEmptyString, validateOptions } from "../core/options/option-parser.ts";
import { type DurationInput, parseDuration } from "../core/time/duration.ts";
import type { PgPool } from "../ports.ts";
import { describe } from "../primitives/describe.ts";
import { isPlainObject, type RawOptions } from "../primitives/guards.ts";
import { parsePostgresUrl, urlParametersOf } from "./postgres-url.ts";

/** Connection settings for a PostgreSQL store. */
export interface StoreOptions {
  /** A PostgreSQL connection URL, such as `postgres://user:password@host/database`. */
  readonly url?: string | undefined;
  /** A `pg.Pool` to use instead of `url`. Kron opens its own connections with the pool's options. */
  readonly pool?: PgPool | undefined;
  /**
   * The schema for Kron's tables. Default: the URL's `?kron_schema=` or `?schema=` parameter, or else `"kron"`.
   * Prisma's `?schema=public` is ignored. Apps that use different schemas are fully isolated.
   */
  readonly schema?: string | undefined;
  /**
   * How long the leader can go without a heartbeat before another process replaces it, from 1 second to 1 hour.
   * Default: 10 seconds.
   */
  readonly lease?: DurationInput | undefined;
  /**
   * A name shared by all of your app's processes. Kron warns if two different apps use the same schema. Default: the
   * name in `package.json`.
   */
  readonly application?: string | undefined;
  /**
   * The most connections that this process opens, in all of its threads. A producer needs 1, and a worker needs 7
   * because it may become the leader. Most processes only hold 1 or 2. Default: 12.
   */
  readonly maxConnections?: number | undefined;
}

/** The database that holds the outbox, where your app enqueues jobs in its own transactions. */
export type OutboxOptions = Pick<StoreOptions, "url" | "pool" | "schema">;

/** A validated `outbox` option. */
export type OutboxSettings = Pick<StoreSettings, "connection" | "schema" | "mayShareSchema" | "maxAppConnections">;

/** A validated `store` option. */
export interface StoreSettings {
  readonly connection: string | PgPool;
  readonly schema: string;
  /**
   * Whether Kron may create its tables alongside others. False if the schema came from `?schema=`, which may be meant
   * for Prisma.
   */
  readonly mayShareSchema: boolean;
  readonly leaseMs: number;
  readonly application: string | undefined;
  /** The part of `maxConnections` that's for the app's calls and outbox. */
  readonly maxAppConnections: number;
  /** The part that's for an engine. */
  readonly maxEngineConnections: number;
}

/** The hint for a schema that may belong to the application. */
export const ownSchemaHint = "Give Kron its own schema by adding kron_schema=kron to the URL's query string";

export const pgliteMessage = "Kron can't use PGlite, because it needs several database sessions at once";
export const pgliteHint = "In tests, use createTestKron(), which needs no database, or start a PostgreSQL server";

const names: ReadonlySet<string> = new Set(["url", "pool", "schema", "lease", "application", "maxConnections"]);
const outboxNames: ReadonlySet<string> = new Set(["url", "pool", "schema"]);

/** One listens, one runs statements, and one takes over when a statement is slow. */
const maxAppConnections = 3;
const heartbeatConnections = 1;
/** One listens, and one writes the log while the outbox's reader holds the third. */
export const minEngineConnections = 3;
const defaultMaxConnections = 12;

/** Parses the `store` option. Throws `KRON_OPTION_INVALID` or `KRON_DURATION_INVALID`. */
export function parseStore(value: unknown, role: "worker" | "producer" = "worker"): StoreSettings {
  const raw = isPlainObject(value) ? value : { url: value };
  const { lease = "10s", application, maxConnections, ...database } = validateOptions(raw, "store", "store.", names);

  const outsideEngine = maxAppConnections + heartbeatConnections;
  const minConnections = role === "producer" ? 1 : outsideEngine + minEngineConnections;
  const total = parseInteger(maxConnections ?? defaultMaxConnections, "store.maxConnections", minConnections);

  return {
    ...parseDatabase("store", database),
    leaseMs: parseDuration(lease, "store.lease", { minMs: 1_000, maxMs: 3_600_000 }),
    application: application === undefined ? undefined : parseNonEmptyString(application, "store.application", 200),
    maxAppConnections: Math.min(total, maxAppConnections),
    maxEngineConnections: Math.max(0, total - outsideEngine),
  };
}

/** Parses the `outbox` option. Throws `KRON_OPTION_INVALID`. */
export function parseOutbox(value: unknown): OutboxSettings {
  const raw = isPlainObject(value) ? value : { url: value };
  return { ...parseDatabase("outbox", validateOptions(raw, "outbox", "outbox.", outboxNames)), maxAppConnections };
}

function parseDatabase(option: string, { url, pool, schema }: RawOptions): Omit<OutboxSettings, "maxAppConnections"> {
  const connection = parseConnection(option, url, pool);
  const parameters = urlParametersOf(connection);

  const explicitSchema = schema ?? parameters.get("kron_schema") ?? undefined;
  if (explicitSchema !== undefined)
    return { connection, schema: parseSchema(option, explicitSchema), mayShareSchema: true };

  // Prisma puts `?schema=public` in every URL. That schema holds the app's tables, and Prisma drops any table it
  // doesn't recognize.
  const urlSchema = parameters.get("schema") || "public";
  if (urlSchema === "public") return { connection, schema: "kron", mayShareSchema: true };
  return { connection, schema: parseSchema(option, urlSchema, ownSchemaHint), mayShareSchema: false };
}

function parseConnection(option: string, url: unknown, pool: unknown): string | PgPool {
  if (pool === undefined) return parsePostgresUrl(option, url);
  if (url !== undefined) throw optionError(`${option}.pool`, `Pass either ${option}.url or ${option}.pool, not both`);

  if ("execProtocol" in Object(pool)) throw optionError(`${option}.pool`, pgliteMessage, pgliteHint);

  const { query, connect } = (pool ?? {}) as Partial<PgPool>;
  if (typeof query === "function" && typeof connect === "function") return pool as PgPool;

  const message = `Expected ${option}.pool to be a pg.Pool, got ${describe(pool)}`;
  throw optionError(`${option}.pool`, message);
}

/** Accepts only names that mean the same in SQL whether quoted or not (keywords aside). */
function parseSchema(option: string, value: unknown, hint?: string): string {
  const schema = parseNonEmptyString(value, `${option}.schema`, 63);
  if (/^[a-z_][a-z0-9_]*$/.test(schema) && !schema.startsWith("pg_")) return schema;
  throw optionError(
    `${option}.schema`,
    `Expected ${option}.schema to contain only a-z, 0-9, and _, and not to start with a digit or pg_, got "${schema}"`,
    hint,
  );
}
