/**
 * Connections to PostgreSQL. Statements are short and need no session, so they also work through a pooler in
 * transaction mode. The driver `pg` belongs to the application, and is loaded with the first store.
 */

import { createHash } from "node:crypto";
import { createRequire } from "node:module";
import { join } from "node:path";
import { codeOf, isKronError, KronError, messageOf } from "../core/errors.ts";
import type { PgPool, PgResult } from "../ports.ts";
import { systemClock } from "../system/system.ts";
import { within } from "../system/waiting.ts";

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

/** A pool that Kron has created. */
interface OwnPool extends PgPool {
  query(statement: string | (Prepared & { readonly values: unknown[] }), values?: unknown[]): Promise<PgResult>;
  on(event: "error", listener: (error: Error) => void): unknown;
  on(event: "connect", listener: (client: Client) => void): unknown;
  end(): Promise<void>;
}

/** One for changes, one for the lease, and one for a copy of the state. */
const connectionsUsual = 3;
const connectMs = 5_000;
/** A server that is frozen or cut off sends no answer and no end of the connection. */
const answerMs = 10_000;
const endMsMax = 2_000;
/** Time without a statement after which the server ends a transaction, and frees its locks. Its process may be frozen or cut off. */
const idleMsMax = 30_000;

/** Connections to one database. */
export class Database {
  readonly #pool: PgPool;
  readonly #own: OwnPool | undefined;
  /** False once a pooler has given a statement to a connection on which it was not prepared. */
  #canPrepare = true;

  private constructor(pool: PgPool, own: OwnPool | undefined) {
    this.#pool = pool;
    this.#own = own;
  }

  /** Connects with the first statement. Throws `KRON_STORE_UNUSABLE` when `pg` is not installed. */
  static open(place: string | PgPool, connectionsMax = connectionsUsual): Database {
    if (typeof place !== "string") return new Database(place, undefined);
    const { Pool } = loadDriver();
    const own = new Pool({
      connectionString: place,
      max: connectionsMax,
      connectionTimeoutMillis: connectMs,
      query_timeout: answerMs,
      allowExitOnIdle: true,
      keepAlive: true,
      application_name: "kron",
    });
    own.on("error", ignore);
    // A connection may end in the moment in which it is made, before `connect` has resolved.
    own.on("connect", (client) => void client.on?.("error", ignore));
    return new Database(own, own);
  }

  /** Rejects with the error of the driver or the server; see `isPassing`. */
  async query(text: string, values: readonly unknown[] = []): Promise<PgResult> {
    return this.#inTime(this.#pool.query(text, [...values]));
  }

  /** A pool that was given may have no limits, and would wait for a server that is cut off. */
  async #inTime<Answer>(answer: Promise<Answer>): Promise<Answer> {
    if (this.#own !== undefined) return answer;
    // A late error has no effect.
    const isThere = await within(systemClock(), answer.catch(ignore), answerMs);
    if (!isThere) throw new Error(`No answer within ${answerMs} ms`);
    return answer;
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
    const client = await this.#connect();
    client.on?.("error", ignore);
    const query: Query = (text, values = []) => this.#inTime(client.query(text, [...values]));
    let failure: Error | undefined;
    try {
      // The driver accepts two statements in one request only without values.
      await this.#inTime(client.query(`begin; set local idle_in_transaction_session_timeout = ${idleMsMax}`));
      const result = await work(query);
      await query("commit");
      return result;
    } catch (error) {
      failure = error instanceof Error ? error : new Error(String(error));
      await query("rollback").then(
        () => {
          failure = undefined;
        },
        () => undefined,
      );
      throw error;
    } finally {
      // A connection that could not be rolled back is closed.
      client.release(failure);
      client.off?.("error", ignore);
    }
  }

  /** The address from which this machine reaches the server; undefined over a Unix socket. */
  async localAddress(): Promise<string | undefined> {
    const client = await this.#connect();
    client.release();
    const { connection } = client as { connection?: { stream?: { localAddress?: string } } };
    return connection?.stream?.localAddress;
  }

  /** Closes its connections, also those on which the server does not answer; a pool that it was given stays open. */
  async close(): Promise<void> {
    if (this.#own !== undefined) await within(systemClock(), this.#own.end().catch(ignore), endMsMax);
  }
}

/** The server has executed nothing: it does not know the statement, or got it a second time. */
const preparedElsewhere: ReadonlySet<unknown> = new Set(["26000", "42P05"]);

/** If a connection ends between two statements, the next one gets the error. Without a listener, the process would end. */
const ignore = (): void => undefined;

/** Loads the driver that is installed beside Kron, or in the working directory if Kron is installed globally. */
function loadDriver(): { readonly Pool: new (options: object) => OwnPool } {
  let failure: unknown;
  for (const place of [import.meta.url, join(process.cwd(), "from-here.js")]) {
    try {
      return createRequire(place)("pg");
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

/** Whether a statement may succeed later, because the server was away, busy or stopping. */
export function isPassing(error: unknown): boolean {
  const code = codeOf(error);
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
  const what = isPassing(cause) ? "The database cannot be reached" : "The database refused a statement";
  throw new KronError("KRON_STORE_FAILED", `${what}: ${why}`, { cause, hint: hintFor(cause) });
}

function hintFor(error: unknown): string {
  const code = codeOf(error);
  if (code === "42501") {
    return "Grant the user usage on the schema, select, insert, update and delete on all its tables, and select and update on all its sequences";
  }
  if (isAboutTls(error)) {
    return "Unlike Prisma and psql, the driver pg needs TLS and a valid certificate also with sslmode=prefer and require. In the URL, name the authority with sslrootcert=FILE, or write sslmode=no-verify or sslmode=disable";
  }
  if (isPassing(error)) return "Check that PostgreSQL runs, and the host, user and password in its URL";
  // Invalid authorization, and a database that does not exist.
  return /^(28|3D)/.test(String(code)) ? "Check the user, password and database in the URL" : "Run `kron store check`";
}

/** Whether the server has no TLS, or a certificate that the driver does not accept, or the driver cannot open a file of one. */
function isAboutTls(error: unknown): boolean {
  if ((error as NodeJS.ErrnoException | undefined)?.syscall === "open") return true;
  return /CERT|UNABLE_TO_VERIFY/.test(String(codeOf(error))) || messageOf(error).includes("does not support SSL");
}
