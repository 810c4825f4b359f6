/**
 * The transactional outbox. An app enqueues jobs by inserting rows into the outbox table inside its own database
 * transaction. Once that commits, an `OutboxReader` moves them into the log.
 */

import { type EnqueuedJob, toEnqueuedJob } from "../../api/contract/finished.ts";
import type {
  DefinedTimerOptions,
  EnqueueArguments,
  EnqueuedJobs,
  JobInput,
  JobInputs,
  PayloadOf,
  ResultOf,
  TaskDefinition,
  TaskList,
} from "../../api/contract/handles/define-task.ts";
import type { Jobs } from "../../api/contract/handles/job-handle.ts";
import type { TaskChoice } from "../../config/schedule-call.ts";
import type { OutboxSettings } from "../../config/store-options.ts";
import { parseNewTimerId, splitScopedId, type Tenant } from "../../core/model/ids.ts";
import type { StandardSchema } from "../../core/model/payload-schema.ts";
import type { TimerDefinition } from "../../core/model/timers/timer-definition.ts";
import type { FindTask } from "../../core/options/derive-group.ts";
import {
  definitionOfJob,
  type EnqueueCall,
  type JobOptions,
  parseEnqueueCall,
  resolveTask,
} from "../../core/options/job-options.ts";
import { optionError, rejectOptions } from "../../core/options/option-parser.ts";
import type { Storable } from "../../core/options/storable.ts";
import type { ScheduleOptions } from "../../core/options/timer-options.ts";
import { isOneShot, isSameRecurrence } from "../../core/plan/recurrence.ts";
import type { TimerRow } from "../../core/views/views.ts";
import {
  checkIdConflict,
  checkOutboxRowChange,
  type Registration,
  rejectTakenIds,
} from "../../engine/commands/registration.ts";
import type { ScheduleResult } from "../../engine/commands/schedules.ts";
import { withActiveTrace } from "../../engine/execution/tracing.ts";
import { databaseTimeoutMs, OutboxReader, type OutboxReaderDeps } from "../../host/outbox/outbox-reader.ts";
import { isScheduleRow, parseRowOptions, toRowJson } from "../../host/outbox/outbox-rows.ts";
import type { Clock } from "../../ports.ts";
import type { Database } from "../../postgres/database.ts";
import { commitToOutbox, findLastWaiting, insertIntoOutbox } from "../../postgres/tables/outbox-table.ts";
import type { Scope } from "../../primitives/admission-queue.ts";
import { ChurnSet } from "../../primitives/churn-map.ts";
import { describe } from "../../primitives/describe.ts";
import { codeOf, KronError } from "../../primitives/errors.ts";
import type { Received } from "../../runners/received.ts";
import { systemClock } from "../../system/system.ts";
import { resolvesWithin } from "../../system/waiting.ts";

/** Calls that take effect when your transaction commits. Their results have `action: "queued"`. */
export interface WithinTransaction {
  /** Like `kron.enqueue`. Don't call a job's `result()` or `finished()` until after the commit. */
  enqueue<Definition extends TaskDefinition>(
    task: Definition,
    ...args: EnqueueArguments<PayloadOf<Definition>>
  ): Promise<EnqueuedJob<Received<ResultOf<Definition>>>>;
  enqueue<Payload = unknown, Result = unknown>(
    task: string,
    payload?: Payload & Storable<Payload>,
    options?: JobOptions,
  ): Promise<EnqueuedJob<Received<Result>>>;
  /** Like `kron.enqueueMany`. */
  enqueueMany<Tasks extends TaskList>(jobs: JobInputs<Tasks>): Promise<EnqueuedJobs<Tasks>>;
  /**
   * Like `kron.schedule` with a `task`. `after` counts from this call. The only existing timers it can change are that
   * task's one-time timers.
   */
  schedule<Definition extends TaskDefinition>(
    id: string,
    options: DefinedTimerOptions<Definition>,
  ): Promise<ScheduleResult>;
  schedule<Payload = unknown>(id: string, options: ScheduleOptions<Payload> & TaskChoice): Promise<ScheduleResult>;
}

/** Validated jobs, and the JSON for each one's row. */
export interface PreparedJobs {
  readonly jobs: readonly Registration[];
  readonly rows: readonly string[];
}

export interface OutboxDeps extends Omit<OutboxReaderDeps, "schema" | "connect"> {
  readonly outbox: OutboxSettings;
  /** Validates a payload against its task's schema. */
  readonly tasks: {
    readonly find: FindTask;
    check(timer: Registration, definedSchema?: StandardSchema): Promise<unknown> | undefined;
  };
  readonly jobsOf: (tenant: Tenant) => Jobs;
  /** The `start()` in progress, if any. */
  readonly starting: () => Promise<void> | undefined;
  /** See `Calls.earlierChanges`. */
  readonly earlierChanges: (scope: Scope) => Promise<void> | undefined;
}

/** One of them may be listening for notifications. */
const maxConnections = 3;
/** How long a call waits to look up existing timers. The app's transaction is held open in the meantime. */
const lookupTimeoutMs = 500;
/** We can't see when a transaction ends, so `mayHoldOwnRows` goes by this many of the latest IDs, a full batch. */
const maxWrittenIds = 10_000;

/** One process's view of the outbox. */
export class Outbox {
  readonly #deps: OutboxDeps;
  readonly #clock: Clock = systemClock();
  readonly #reader: OutboxReader;
  /** The latest IDs that were written through `within`, oldest first. */
  readonly #writtenIds = new ChurnSet<string>();
  #isOpen = false;
  #database: Database | undefined;
  /** Connects and creates the table. Reset to undefined on failure. */
  #opening: Promise<Database> | undefined;

  constructor(deps: OutboxDeps) {
    this.#deps = deps;
    this.#reader = new OutboxReader({ ...deps, schema: deps.outbox.schema, connect: () => this.#connect() });
  }

  /** Returns the API for making calls inside `transaction`, scoped to `tenant`. Throws `KRON_OPTION_INVALID`. */
  within(transaction: Transaction, tenant: Tenant): WithinTransaction {
    const execute = createExecutor(transaction);
    const { outbox, tasks } = this.#deps;

    const write = async (
      { jobs, rows }: PreparedJobs,
      schemas: readonly (StandardSchema | undefined)[],
    ): Promise<void> => {
      if (jobs.length === 0) return;

      for (const [index, job] of jobs.entries()) await tasks.check(job, schemas[index]);
      await this.#ensureTable();

      // A change that's flushing the outbox would pick up these rows too, and then undo them.
      const ids = jobs.map(({ id }) => id);
      const earlier = this.#deps.earlierChanges({ keys: ids, tenant });
      if (earlier !== undefined) await resolvesWithin(this.#clock, earlier, databaseTimeoutMs);

      for (const id of ids) this.#rememberId(id);
      await execute(insertIntoOutbox(outbox.schema, rows));
      this.#reader.pollSoon();
    };

    const enqueue = async (call: EnqueueCall) => {
      const prepared = this.prepare(call, tenant);
      const timers = prepared.jobs;
      const jobOptions = "jobs" in call ? call.jobs : [call.options];
      const withIds = timers.filter((_, index) => jobOptions[index]?.id !== undefined);
      const existing = await this.#lookUp(withIds);
      rejectTakenIds(withIds, ({ id }) => existing.get(id)?.definition);

      const schemas = timers.map((_, index) => definitionOfJob(call, index)?.schema);
      await write(prepared, schemas);
      const jobs = this.#deps.jobsOf(tenant);
      return timers.map(({ id }) => toEnqueuedJob(id, "queued", jobs));
    };

    return {
      enqueue: (async (task: unknown, payload: unknown, options?: JobOptions) =>
        (await enqueue({ task, payload, options }))[0]) as WithinTransaction["enqueue"],
      enqueueMany: (async (jobs: readonly JobInput[], options?: unknown) => {
        rejectOptions(options);
        return enqueue({ jobs });
      }) as WithinTransaction["enqueueMany"],
      schedule: async (id: string, options: object): Promise<ScheduleResult> => {
        const { options: named, schema } = resolveTask(options, tasks.find);
        const rawJob = { ...named, id: parseNewTimerId(id) };
        const timer = parseRowOptions(this.#deps, rawJob, tenant);
        const existing = (await this.#lookUp([timer])).get(timer.id);
        if (existing !== undefined) checkChange(existing.definition, timer);

        await write({ jobs: [timer], rows: [toRowJson(rawJob, tenant, timer.payload)] }, [schema]);
        return { id: splitScopedId(timer.id).name, action: "queued" };
      },
    };
  }

  /** Whether the table may have a row from this instance's `within` for one of `ids` or, without them, for any ID. */
  mayHoldOwnRows(ids: readonly string[] | undefined): boolean {
    return this.#writtenIds.size > 0 && (ids === undefined || ids.some((id) => this.#writtenIds.has(id)));
  }

  #rememberId(id: string): void {
    const ids = this.#writtenIds;
    ids.delete(id);
    ids.add(id);
    if (ids.size > maxWrittenIds) ids.delete(ids.first() as string);
  }

  /** Validates `enqueue`'s arguments, and throws the same errors. */
  prepare(call: EnqueueCall, tenant: Tenant): PreparedJobs {
    const rawJobs = parseEnqueueCall(call, this.#deps.settings.random, this.#deps.tasks.find).map(
      ({ id, options }) => ({
        id,
        ...options,
        ...(isScheduleRow({ id, ...options }) && { unique: "ever" }),
      }),
    );
    const jobs = rawJobs.map((job) => withActiveTrace(parseRowOptions(this.#deps, job, tenant)));
    return { jobs, rows: rawJobs.map((job, index) => toRowJson(job, tenant, jobs[index]?.payload)) };
  }

  /**
   * Inserts rows over Kron's own connection, and resolves to the last one's ID. Rejects like `createOutbox` or
   * `commitToOutbox`.
   */
  async insert(rows: readonly string[]): Promise<string> {
    return commitToOutbox(await this.#connect(), this.#deps.outbox.schema, rows);
  }

  /** Whether every row up to `rowId` has been picked up or rejected. Rejects with database errors. */
  async isDrainedUpTo(rowId: string): Promise<boolean> {
    return (await findLastWaiting(await this.#connect(), this.#deps.outbox.schema, rowId)) === undefined;
  }

  /**
   * Creates the table. Rejects with `KRON_STORE_UNUSABLE` or `KRON_STORE_FAILED` if the outbox could never work, for
   * example without the driver. Resolves if the database is only temporarily unavailable, since timers stored on disk
   * don't need it. `close` closes the connections.
   */
  async open(): Promise<void> {
    await this.#connect().catch(async (error: unknown) => {
      const { isServerUnavailable } = await import("../../postgres/database.ts");
      if (!isServerUnavailable(error)) throw error;
    });
  }

  /** Starts polling. */
  start(): void {
    this.#isOpen = true;
    this.#reader.start();
  }

  /** See `OutboxReader.flush`. */
  flush(): Promise<unknown> {
    return this.#reader.flush();
  }

  /** Stops polling. Resolves after the current poll, or promptly if the database is unresponsive. */
  async close(): Promise<void> {
    this.#isOpen = false;
    const opening = this.#opening;
    this.#opening = undefined;
    this.#database = undefined;

    const closed = this.#reader.stop().then(() => opening?.then((database) => database.close(), ignore));
    await resolvesWithin(this.#clock, closed, databaseTimeoutMs);
  }

  #connect(): Promise<Database> {
    this.#opening ??= openTable(this.#deps.outbox, this.#clock).then(
      (database) => {
        this.#database = database;
        return database;
      },
      (error: unknown) => {
        this.#opening = undefined;
        throw error;
      },
    );
    return this.#opening;
  }

  /**
   * The table may not exist yet during startup, or if the database was unavailable then. If it's still missing, the
   * insert explains why.
   */
  async #ensureTable(): Promise<void> {
    await this.#deps.starting()?.catch(ignore);
    if (this.#isOpen && this.#database === undefined)
      await resolvesWithin(this.#clock, this.#connect().catch(ignore), databaseTimeoutMs);
  }

  /**
   * Looks up existing timers with the same IDs as `timers`, so that a row that would be rejected fails while its
   * transaction can still roll back. This is best effort: slow lookups are skipped, and the engine has the final say
   * when it picks up the row.
   */
  async #lookUp(timers: readonly Registration[]): Promise<ReadonlyMap<string, TimerRow>> {
    const existing = new Map<string, TimerRow>();
    const find = async ({ id }: Registration): Promise<void> => {
      const row = await this.#deps
        .call((runtime) => runtime.execute("timer.get", { id, orNull: true }, null))
        .catch(ignore);
      if (row && row.timer.state !== "cancelled") existing.set(id, row);
    };

    if (timers.length > 0) await resolvesWithin(this.#clock, Promise.all(timers.map(find)), lookupTimeoutMs);
    return existing;
  }
}

const ignore = (): void => undefined;

async function openTable(outbox: OutboxSettings, clock: Clock): Promise<Database> {
  const [{ Database }, { createOutbox }] = await Promise.all([
    import("../../postgres/database.ts"),
    import("../../postgres/tables/schema.ts"),
  ]);

  const database = Database.open(outbox.connection, maxConnections);
  try {
    await createOutbox(database, outbox, clock);
    return database;
  } catch (error) {
    await database.close();
    throw error;
  }
}

/** Throws if the engine would reject a `schedule` row because the timer already has the definition `existing`. */
function checkChange(existing: TimerDefinition, timer: Registration): void {
  const { id, definition } = timer;
  const isUnchanged = !isOneShot(definition) && isSameRecurrence(existing, definition);
  const rejection =
    checkIdConflict(existing, timer, "schedule") ??
    (isUnchanged ? undefined : checkOutboxRowChange(id, existing, definition));
  if (rejection !== undefined) throw rejection;
}

// The rest of this file runs Kron's statements inside the app's transaction.

type Statement<Argument> = (statement: Argument) => PromiseLike<unknown>;

/**
 * A transaction from `pg`, postgres.js, Knex, Kysely, Drizzle, Prisma, TypeORM or Sequelize 6. For any other library,
 * pass a function that executes one SQL statement in the transaction.
 */
export type Transaction =
  | Statement<string>
  | { readonly query: Statement<string> }
  | { readonly unsafe: Statement<string> }
  | { readonly raw: Statement<string> }
  | { readonly execute: Statement<string> }
  | { readonly $executeRawUnsafe: Statement<string> }
  // Sequelize's types don't declare the `sequelize` property that we use.
  | { readonly afterCommit: (hook: never) => unknown; readonly LOCK: unknown }
  // `never` accepts any parameter type, so we don't need to import Kysely's query type.
  | { readonly executeQuery: Statement<never> };

/** The method that each library uses to execute raw SQL. Order matters, because some libraries have several of them. */
const methods = [
  "unsafe", // postgres.js
  "$executeRawUnsafe", // Prisma
  "executeQuery", // Kysely
  "raw", // Knex
  "query", // pg, TypeORM
  "execute", // Drizzle
] as const;

/** Returns a function that executes a statement in `transaction`. Throws `KRON_OPTION_INVALID`. */
function createExecutor(transaction: unknown): (statement: string) => Promise<void> {
  const properties = Object(transaction) as Readonly<Record<string, unknown>>;
  const { sequelize } = properties as {
    readonly sequelize?: { query(sql: string, options: object): Promise<unknown> };
  };
  // A Sequelize transaction can't execute statements. Its Sequelize instance does, given the transaction as an option.
  if (typeof properties.afterCommit === "function" && typeof sequelize?.query === "function") {
    return createExecutor((statement: string) => sequelize.query(statement, { transaction, raw: true }));
  }

  const method = methods.find((name) => typeof properties[name] === "function");
  if (method === undefined && typeof transaction !== "function") {
    const expected = `Expected a database transaction, got ${describe(transaction)}`;
    throw optionError(
      "transaction",
      expected,
      "Pass a function that executes one SQL statement: kron.within((statement) => tx.run(statement))",
    );
  }

  return async (statement) => {
    const query = method === "executeQuery" ? toKyselyQuery(statement) : statement;
    try {
      if (method === undefined) await (transaction as Statement<string>)(statement);
      else await (properties as Record<string, Statement<unknown>>)[method]?.(query);
    } catch (error) {
      throw isMissingTable(error) ? missingTableError(error) : error;
    }
  };
}

/** Wraps a statement in the shape of a compiled Kysely query. */
function toKyselyQuery(sql: string): object {
  return { sql, parameters: [], query: { kind: "RawNode", sqlFragments: [sql], parameters: [] } };
}

/** Libraries wrap the driver's error, and Prisma only includes the code in its message. */
function isMissingTable(error: unknown): boolean {
  for (let cause = error; cause instanceof Error; cause = cause.cause) {
    const errorCode = codeOf(cause);
    const text = cause.message;
    if (["42P01", "3F000"].some((code) => errorCode === code || text.includes(`\`${code}\``))) return true;
  }
  return false;
}

function missingTableError(cause: unknown): KronError {
  return new KronError("KRON_STORE_UNUSABLE", "The outbox table doesn't exist", {
    cause,
    hint: "Start Kron once with the `outbox` or `store` option to create it",
  });
}
