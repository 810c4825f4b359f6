/**
 * Loads the `pg` driver, and inspects a pool that an application has made with it. The driver is the application's
 * dependency, and is loaded when the first store is opened.
 */

import { createRequire } from "node:module";
import { join } from "node:path";
import type { Logger, PgPool } from "../ports.ts";
import { KronError } from "../primitives/errors.ts";
import { bundledHint, packageFile } from "../system/process/package-files.ts";
import { loadBundledPool } from "./bundled-driver.cts";
import { ignoreClientErrors } from "./ignore-client-errors.ts";

export type DriverOptions = Readonly<Record<string, unknown>>;

export type Client = Awaited<ReturnType<PgPool["connect"]>>;

/** A `pg.Pool`. */
export interface DriverPool extends PgPool {
  readonly options: DriverOptions;
  Client: unknown;
  on(event: "error" | "connect", listener: (client: Client) => void): unknown;
  listeners(event: "connect"): readonly ((client: Client) => void)[];
  end(): Promise<void>;
}

type PoolClass = new (options: object, client?: unknown) => DriverPool;

/** Loads `pg` from the app's bundle, from next to Kron, or from the working directory if Kron is installed globally. */
export function loadDriver(): { readonly Pool: PoolClass; readonly path: string } {
  const isBundled = packageFile("./bundled-driver.cjs", () => import.meta.url) === undefined;
  const BundledPool = isBundled ? (loadBundledPool() as PoolClass | undefined) : undefined;
  // No thread will use this path. A bundle can't start any, and the attempt logs why.
  if (BundledPool !== undefined) return { Pool: BundledPool, path: "pg" };

  let failure: unknown;
  for (const base of [import.meta.url, join(process.cwd(), "from-here.js")]) {
    try {
      const require = createRequire(base);
      return { Pool: require("pg").Pool, path: require.resolve("pg") };
    } catch (error) {
      failure ??= error;
    }
  }

  const problem = isBundled ? "this bundle can't load" : "isn't installed";
  throw new KronError("KRON_STORE_UNUSABLE", `A PostgreSQL store requires the \`pg\` package, which ${problem}`, {
    cause: failure,
    hint: isBundled ? `${bundledHint}, and run \`npm install pg\`` : "Run `npm install pg`",
  });
}

/** Whether we have to use the application's connections, because we can't copy its pool. */
export function mustShare(target: string | PgPool): target is PgPool {
  return typeof target !== "string" && poolClassOf(target) === undefined;
}

const reportedPools = new WeakSet<PgPool>();

/** Logs why a pool limits Kron. Only logs once per pool, which a store and its outbox may both open many times. */
export function warnAboutPool(pool: PgPool, logger: Logger): void {
  if (reportedPools.has(pool)) return;
  reportedPools.add(pool);

  const message = mustShare(pool)
    ? "Kron is sharing your pool, which isn't a pg.Pool or overrides connect(), so it can stall while your app holds every connection or blocks the event loop"
    : "Kron's threads can't copy your pool's connect listeners or functions, so blocking this process's event loop can delay other processes";
  logger.warn({ hint: "Pass a URL, or a separate pg.Pool that only has connection settings" }, message);
}

/**
 * Whether a pool has `connect` listeners besides OpenTelemetry's, which only counts connections. Each copy of that
 * instrumentation adds one, and marks the pool with a symbol. Any other listener might set a role, so it has to run.
 */
export function hasAppListeners(pool: DriverPool): boolean {
  const marks = Object.getOwnPropertySymbols(pool).filter(
    ({ description }) => description === "opentelemetry.instrumentation.pg.eventListenersSet",
  );
  return pool.listeners("connect").filter((listener) => listener !== ignoreClientErrors).length > marks.length;
}

/**
 * Returns the class of a `pg.Pool`, or undefined for any other object, including a subclass that overrides `connect`.
 */
export function poolClassOf(pool: PgPool): PoolClass | undefined {
  let prototype: object = pool;
  while (!Object.hasOwn(prototype, "connect")) prototype = Object.getPrototypeOf(prototype);

  // `pg.Pool` is the driver's own subclass, `BoundPool`, which only has a `connect` if a tracer has wrapped it.
  const isTraced = Object.hasOwn(prototype, "constructor") && prototype.constructor.name === "BoundPool";
  return Object.hasOwn(isTraced ? Object.getPrototypeOf(prototype) : prototype, "newClient")
    ? (prototype.constructor as PoolClass)
    : undefined;
}

/** The server's host and port, or undefined if they come from environment variables. */
export function addressOf({ connectionString, host, port = 5432 }: DriverOptions): string | undefined {
  if (typeof connectionString !== "string") return host === undefined ? undefined : `${host}:${port}`;
  return (URL.canParse(connectionString) && new URL(connectionString).host) || undefined;
}
