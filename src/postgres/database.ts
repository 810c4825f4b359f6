/**
 * Connections to PostgreSQL. Statements are short and need no session, so they also work through a pooler in
 * transaction mode. The driver `pg` belongs to the application, and is loaded with the first store.
 *
 * A connection can break at any statement, and the next one can reach another server. A connection that has failed is closed, also if its
 * server only refuses to write: after a failover, the name of the database may still lead to the old server for a while.
 */

import { createHash } from "node:crypto";
import { createRequire } from "node:module";
import { join } from "node:path";
import { isPlainObject } from "../core/options/option-parser.ts";
import type { PgPool, PgResult } from "../ports.ts";
import { codeOf, isKronError, KronError, messageOf } from "../primitives/errors.ts";
import { systemClock } from "../system/system.ts";
import { pause, within } from "../system/waiting.ts";
import { ReservingPool } from "./reserving-pool.ts";

/** Executes one statement. */
export type Query = (text: string, values?: readonly unknown[]) => Promise<PgResult>;

type Client = Awaited<ReturnType<PgPool["connect"]>>;

/** A statement that a connection parses and plans once. */
export interface Prepared {
  readonly name: string;
  readonly text: string;
}

/** Names a statement by its text: behind a pooler, a connection may already have statements of other applications. */
export function prepare(text: string): Prepared {
  return { name: `kron_${createHash("sha256").update(text).digest("hex").slice(0, 32)}`, text };
}

/** What the driver needs for a connection. */
type DriverOptions = Readonly<Record<string, unknown>>;

/** What another thread needs for a connection. */
export interface ThreadConnection {
  /** The path of the driver. */
  readonly driver: string;
  readonly options: DriverOptions;
  /** If the password is a function: its latest result in shared memory, as UTF-8 up to the first zero byte. */
  readonly password: Uint8Array | undefined;
}

/** A `Pool` of the driver. */
export interface DriverPool extends PgPool {
  readonly options: DriverOptions;
  readonly Client: unknown;
  query(statement: string | (Prepared & { readonly values: unknown[] }), values?: unknown[]): Promise<PgResult>;
  on(event: "error" | "connect", listener: (subject: Client) => void): unknown;
  listeners(event: "connect"): readonly ((client: Client) => void)[];
  end(): Promise<void>;
}

type PoolClass = new (options: object, client?: unknown) => DriverPool;

/** Connections are opened on demand and closed when idle. */
const connectionsUsual = 8;
const unusedMs = 10_000;
/** A connection may lead to a server that was replaced, and still answers. */
const lifeSeconds = 300;
const connectMs = 5_000;
/** A server that is frozen or cut off sends no answer and no end of the connection. */
const answerMs = 10_000;
const endMsMax = 2_000;
/** A password may be a token that expires, so it is read again after this time. */
const passwordMs = 60_000;
const passwordBytesMax = 65_536;
/** Time without a statement after which the server ends a transaction, and frees its locks. Its process may be frozen or cut off. */
const idleMsMax = 30_000;

/** How long work is repeated while the database is away, and the same if it has never answered. */
const awayMsMax = 30_000;
const unreachedMsMax = 1_000;
const againMs = 200;

/** How values are read, by the oid of their type. The application may have changed the parsers of the driver. Other types stay text. */
const parsers: Readonly<Record<number, (text: string) => unknown>> = {
  16: (text) => text === "t",
  17: readBytes,
  23: Number,
};
const types = { getTypeParser: (oid: number) => parsers[oid] ?? String };

/** The address of the server that each error came from. */
const addresses = new WeakMap<object, string>();

/** Connections to one database. */
export class Database {
  readonly #pool: PgPool;
  readonly #own: DriverPool | undefined;
  /** False once a pooler has given a statement to a connection on which it was not prepared. */
  #canPrepare = true;
  #password: Uint8Array | undefined;
  #wasReached = false;
  #isClosed = false;

  private constructor(pool: PgPool, own: DriverPool | undefined) {
    this.#pool = pool;
    this.#own = own;
    own?.on("error", ignore);
    own?.on("connect", (client) => {
      // A connection may end in the moment in which it is made, before `connect` has resolved.
      client.on?.("error", ignore);
      // With this option, which may be a default of the application, the driver reads bytes as UTF-8.
      Object.assign(client, { binary: false });
      this.#wasReached = true;
    });
  }

  /**
   * Connects with the first statement. Throws `KRON_STORE_UNUSABLE` when `pg` is not installed.
   *
   * Of a pool of the driver it uses only the options. Requests of the application may have all its connections while they wait for Kron.
   */
  static open(place: string | PgPool, connectionsMax = connectionsUsual): Database {
    const limits = {
      max: connectionsMax,
      min: 0,
      idleTimeoutMillis: unusedMs,
      maxLifetimeSeconds: lifeSeconds,
      connectionTimeoutMillis: connectMs,
      query_timeout: answerMs,
      allowExitOnIdle: true,
      keepAlive: true,
      application_name: "kron",
      types,
    };
    if (typeof place === "string") {
      const own = new (loadDriver().Pool)({ connectionString: place, ...limits });
      return new Database(own, own);
    }
    const Pool = poolClassOf(place);
    if (Pool === undefined) return new Database(place, undefined);
    const given = place as DriverPool;
    // The driver hides the password from a copy.
    const own = new Pool({ ...given.options, password: given.options.password, ...limits }, given.Client);
    for (const listener of given.listeners("connect")) own.on("connect", listener);
    return new Database(own, own);
  }

  /** As `open`, for work that requests wait for. Of a pool whose options it cannot use, it keeps one connection, if there are more. */
  static openReserved(place: string | PgPool): Database {
    const isShared = typeof place !== "string" && poolClassOf(place) === undefined;
    const keepsOne = isShared && Object((place as DriverPool).options).max !== 1;
    return keepsOne ? new Database(new ReservingPool(place), undefined) : Database.open(place);
  }

  /** Rejects with the error of the driver or the server; see `isPassing`. A `select` is sent again if its connection breaks. */
  async query(text: string, values: readonly unknown[] = []): Promise<PgResult> {
    const send = (): Promise<PgResult> => this.#inTime(this.#pool.query(text, [...values]));
    if (this.#own === undefined || !text.startsWith("select")) return send();
    return send().catch((error: unknown) => (isBroken(error) ? send() : Promise.reject(error)));
  }

  /**
   * Repeats `work` while the database is away, for half a minute. It gives up after a second if the database has never answered, as its
   * address may be wrong. Rejects with the last error of `work`.
   */
  async whenThere<Result>(work: () => Promise<Result>, signal?: AbortSignal): Promise<Result> {
    const clock = systemClock();
    for (const sinceMs = clock.monotonicMs(); ; await pause(clock, againMs, signal)) {
      try {
        return await work();
      } catch (error) {
        const isLate = clock.monotonicMs() - sinceMs > (this.#wasReached ? awayMsMax : unreachedMsMax);
        if (isLate || this.#isClosed || signal?.aborted === true || !isServerAway(error)) throw error;
      }
    }
  }

  /** A pool that was given may have no limits, and would wait for a server that is cut off. */
  async #inTime<Answer>(answer: Promise<Answer>): Promise<Answer> {
    if (this.#own !== undefined) return answer.catch((error: unknown) => this.#throwWithAddress(error));
    // A late error has no effect.
    const isThere = await within(systemClock(), answer.catch(ignore), answerMs);
    if (!isThere) throw new Error(`No answer within ${answerMs} ms`);
    return answer;
  }

  #throwWithAddress(error: unknown): never {
    const address = addressOf(this.#own?.options ?? {});
    if (error instanceof Error && address !== undefined) addresses.set(error, address);
    throw error;
  }

  async #connect(): Promise<Client> {
    const connecting = this.#pool.connect();
    try {
      return await this.#inTime(connecting);
    } catch (error) {
      connecting.then((client) => client.release(), ignore);
      throw error;
    }
  }

  /** As `query`, for a statement that is executed often. */
  async execute({ name, text }: Prepared, values: readonly unknown[]): Promise<PgResult> {
    if (this.#own === undefined || !this.#canPrepare) return this.query(text, values);
    try {
      return await this.#own.query({ name, text, values: [...values] });
    } catch (error) {
      if (!preparedElsewhere.has(codeOf(error))) throw error;
      this.#canPrepare = false;
      return this.query(text, values);
    }
  }

  /**
   * Executes several statements in a transaction. Rejects with the error of `work` or the database; then nothing was
   * changed.
   */
  async transaction<Result>(work: (query: Query) => Promise<Result>): Promise<Result> {
    const client = await this.#begin().catch((error) => (isBroken(error) ? this.#begin() : Promise.reject(error)));
    const query: Query = (text, values = []) => this.#inTime(client.query(text, [...values]));
    let failure: Error | undefined;
    try {
      const result = await work(query);
      await query("commit");
      return result;
    } catch (error) {
      failure = error instanceof Error ? error : new Error(String(error));
      await query("rollback").then(
        () => {
          if (!isReadOnly(error)) failure = undefined;
        },
        () => undefined,
      );
      throw error;
    } finally {
      // With a failure, the connection is closed.
      client.release(failure);
      client.off?.("error", ignore);
    }
  }

  /** A connection with an open transaction. A stricter isolation, which may be the default, would fail it when others write too. */
  async #begin(): Promise<Client> {
    const client = await this.#connect();
    client.on?.("error", ignore);
    try {
      // The driver accepts two statements in one request only without values.
      const text = `begin isolation level read committed; set local idle_in_transaction_session_timeout = ${idleMsMax}`;
      await this.#inTime(client.query(text));
      return client;
    } catch (error) {
      client.release(error instanceof Error ? error : new Error(String(error)));
      client.off?.("error", ignore);
      throw error;
    }
  }

  /** The address from which this machine reaches the server; undefined over a Unix socket. */
  async localAddress(): Promise<string | undefined> {
    const client = await this.#connect();
    client.release();
    const { connection } = client as { connection?: { stream?: { localAddress?: string } } };
    return connection?.stream?.localAddress;
  }

  /** How another thread connects; undefined if it cannot, as it would need a function of the application. */
  forThread(): ThreadConnection | undefined {
    const options = this.#own?.options;
    if (options === undefined || options.stream !== undefined) return undefined;
    // The driver hides the password and the key from a copy.
    const { password, ssl } = options;
    const given = Object.entries({ ...options, password, ssl: isPlainObject(ssl) ? { ...ssl, key: ssl.key } : ssl });
    const plain = Object.fromEntries(given.filter(([name, value]) => typeof value !== "function" && name !== "types"));
    try {
      const connection = { driver: loadDriver().path, options: structuredClone(plain) };
      if (typeof password === "function") this.#password ??= this.#sharePassword(async () => password(options));
      return { ...connection, password: this.#password };
    } catch {
      // `ssl` has a function, or the pool is of another package.
      return undefined;
    }
  }

  #sharePassword(read: () => Promise<string>): Uint8Array {
    const shared = Buffer.from(new SharedArrayBuffer(passwordBytesMax));
    const renew = (): void => {
      if (this.#isClosed) return;
      systemClock().wakeAfter(passwordMs, renew, false);
      // The connections of this thread report a function that fails.
      read()
        .then((password) => shared.write(`${password}\0`))
        .catch(ignore);
    };
    renew();
    return shared;
  }

  /** Closes its connections, also those on which the server does not answer; a pool that it was given stays open. */
  async close(): Promise<void> {
    this.#isClosed = true;
    if (this.#pool instanceof ReservingPool) this.#pool.end();
    if (this.#own !== undefined) await within(systemClock(), this.#own.end().catch(ignore), endMsMax);
  }
}

/**
 * A condition that is true, but fails on a server that takes no changes. So a connection that only reads does not stay with a standby. It
 * locks nothing in `table`, whose ids are not negative.
 */
export function onPrimary(table: string): string {
  return `not exists (select from ${table} where id < 0 for update)`;
}

/** A `bytea` in either form of `bytea_output`. */
function readBytes(text: string): Buffer {
  if (text.startsWith("\\x")) return Buffer.from(text.slice(2), "hex");
  const letterOf = (_: string, octal?: string) => (octal ? String.fromCharCode(Number.parseInt(octal, 8)) : "\\");
  return Buffer.from(text.replace(/\\(?:\\|(\d{3}))/g, letterOf), "latin1");
}

/** Whether the server takes no changes. A standby has another code for statements that name an unlogged table. */
function isReadOnly(error: unknown): boolean {
  const { routine } = Object(error) as { readonly routine?: string };
  return codeOf(error) === "25006" || (codeOf(error) === "0A000" && routine === "get_relation_info");
}

/** The server has executed nothing: it does not know the statement, or got it a second time. */
const preparedElsewhere: ReadonlySet<unknown> = new Set(["26000", "42P05"]);

/** If a connection ends between two statements, the next one gets the error. Without a listener, the process would end. */
const ignore = (): void => undefined;

/** Loads the driver that is installed beside Kron, or in the working directory if Kron is installed globally. */
function loadDriver(): { readonly Pool: PoolClass; readonly path: string } {
  let failure: unknown;
  for (const place of [import.meta.url, join(process.cwd(), "from-here.js")]) {
    try {
      const require = createRequire(place);
      return { Pool: require("pg").Pool, path: require.resolve("pg") };
    } catch (error) {
      failure ??= error;
    }
  }
  throw new KronError(
    "KRON_STORE_UNUSABLE",
    "Expected the package `pg` to be installed, which connects to PostgreSQL",
    {
      cause: failure,
      hint: "Run `npm install pg`",
    },
  );
}

/** The class of a pool that connects as that of the driver does; undefined for other objects. */
function poolClassOf(pool: PgPool): PoolClass | undefined {
  let kind: object = pool;
  while (!Object.hasOwn(kind, "connect")) kind = Object.getPrototypeOf(kind);
  return Object.hasOwn(kind, "newClient") ? (kind.constructor as PoolClass) : undefined;
}

/** The host and port of the server; undefined if the options leave them to the environment. */
function addressOf({ connectionString, host, port = 5432 }: DriverOptions): string | undefined {
  if (typeof connectionString !== "string") return host === undefined ? undefined : `${host}:${port}`;
  return (URL.canParse(connectionString) && new URL(connectionString).host) || undefined;
}

/** Whether only this connection has failed, so that another one may work at once. */
function isBroken(error: unknown): boolean {
  const isEnded = /^(ECONNRESET|EPIPE|57P01|57P05)$/.test(String(codeOf(error)));
  return isEnded || isReadOnly(error) || messageOf(error) === "Connection terminated unexpectedly";
}

/** Whether a statement may succeed later, because the server was away, busy, stopping or read-only. */
export function isPassing(error: unknown): boolean {
  const code = codeOf(error);
  if (isStatementMode(error)) return false;
  // The time for a lock, for a pause in a transaction, or for a whole transaction is over.
  if (isReadOnly(error) || /^(55P03|25P03|25P04)$/.test(String(code))) return true;
  // Network errors have codes such as ECONNRESET or EPIPE, without a digit. Errors of the driver have none.
  if (typeof code !== "string" || !/^(?=.*\d)[0-9A-Z]{5}$/.test(code)) return true;
  // Connection, conflict, resources, shutdown and system; a full disk (53100) stays full for a while.
  return /^(08|40|53|57|58)/.test(code) && code !== "53100";
}

/** Whether an error of `throwStoreError` only says that the server is away now. Other errors need a change of the settings. */
export function isServerAway(error: unknown): boolean {
  return isKronError(error, "KRON_STORE_FAILED") && isPassing(error.cause) && !isAboutTls(error.cause);
}

/** Throws `KRON_STORE_FAILED`, which tells users about the error of a statement. */
export function throwStoreError(cause: unknown): never {
  const why = cause instanceof AggregateError ? String(cause.errors[0]) : String((cause as Error)?.message ?? cause);
  const address = addresses.get(Object(cause));
  const database = address === undefined ? "The database" : `The database at ${address}`;
  throw new KronError("KRON_STORE_FAILED", `${database} ${troubleOf(cause)}: ${why}`, { cause, hint: hintFor(cause) });
}

function troubleOf(error: unknown): string {
  if (isAtLimit(error)) return "has reached a limit";
  return isPassing(error) && !isReadOnly(error) ? "cannot be reached" : "refused a statement";
}

function hintFor(error: unknown): string {
  const code = codeOf(error);
  if (isRowHidden(error))
    return "Turn row-level security off for the tables of Kron, or give the user a policy for all their rows";
  if (code === "42501") {
    return "Grant the user usage on the schema, select, insert, update and delete on all its tables, and select and update on all its sequences";
  }
  if (isAboutTls(error)) {
    return "Unlike Prisma and psql, the driver pg needs TLS and a valid certificate also with sslmode=prefer and require. In the URL, name the authority with sslrootcert=FILE, or write sslmode=no-verify or sslmode=disable";
  }
  if (isStatementMode(error)) return "Kron needs transactions. Set pool_mode = transaction in PgBouncer";
  if (isReadOnly(error)) return "Give the address of the primary server, not that of a standby";
  if (isAtLimit(error)) return "Raise that limit in PostgreSQL, or let other programs use less";
  if (isPassing(error)) return "Check that PostgreSQL runs, and the host, user and password in its URL";
  // Invalid authorization, and a database that does not exist.
  return /^(28|3D)/.test(String(code)) ? "Check the user, password and database in the URL" : "Run `kron store check`";
}

/** Whether row-level security has refused a row. Its code is that of a missing right. */
export function isRowHidden(error: unknown): boolean {
  return codeOf(error) === "42501" && Object(error).routine === "ExecWithCheckOptions";
}

/** Whether the server has no more memory or connections, or a setting such as `temp_file_limit` allows no more. */
function isAtLimit(error: unknown): boolean {
  return /^53[234]00$/.test(String(codeOf(error)));
}

/** Whether PgBouncer refuses transactions. Its code is that of a failed connection. */
function isStatementMode(error: unknown): boolean {
  return messageOf(error).includes("statement pooling mode");
}

/** Whether the server has no TLS, or a certificate that the driver does not accept, or the driver cannot open a file of one. */
function isAboutTls(error: unknown): boolean {
  if ((error as NodeJS.ErrnoException | undefined)?.syscall === "open") return true;
  return /CERT|UNABLE_TO_VERIFY/.test(String(codeOf(error))) || messageOf(error).includes("does not support SSL");
}
