/**
 * The transactional outbox. An app enqueues jobs by inserting rows into the outbox table inside its own database transaction. Once that
 * commits, Kron moves them into the log.
 *
 * If a process or connection fails midway, a row may be processed twice. That's harmless: jobs have IDs, and a row that asks for
 * another run is deduplicated like any other retried request. `after` counts from when the row was written, using the age that the database
 * reports, so we never compare two clocks.
 *
 * Any database user with insert rights can write rows, so they're untrusted. A row can only name a task, never a command, module, HTTP
 * request or callback, and can only modify that task's one-time timers. A rejected row doesn't block the others.
 */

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
} from "../../api/contract/define-task.ts";
import { type EnqueuedJob, type FinishedOptions, type RunResult, toEnqueuedJob } from "../../api/contract/finished.ts";
import type { KronSettings } from "../../config/kron-options.ts";
import { type TaskChoice, withDefaultZone } from "../../config/schedule-call.ts";
import type { OutboxSettings } from "../../config/store-options.ts";
import type { TimerDefinition } from "../../core/model/definition.ts";
import { parseNewTimerId, scopeToTenant, splitScopedId, type Tenant } from "../../core/model/ids.ts";
import type { StandardSchema } from "../../core/model/payload-schema.ts";
import {
  type EnqueueCall,
  extractSchema,
  type JobOptions,
  jobIdPrefix,
  parseEnqueueCall,
  requireIdIfUnique,
  schemaOfJob,
} from "../../core/options/job-options.ts";
import { isPlainObject, optionError, type RawOptions, rejectOptions } from "../../core/options/option-parser.ts";
import type { ScheduleOptions } from "../../core/options/options.ts";
import type { Storable } from "../../core/options/storable.ts";
import { builtInTargets } from "../../core/options/target-options.ts";
import { isOneShot, isSameRecurrence } from "../../core/plan/recurrence.ts";
import { decodeValue, type EncodedValue } from "../../core/values/encoded-value.ts";
import { fromTaggedJson, toJsonValue } from "../../core/values/json.ts";
import type { TimerRow } from "../../core/views/views.ts";
import { exceedsMaxBacklog } from "../../engine/commands/back-pressure.ts";
import type { ScheduleResult } from "../../engine/commands/commands.ts";
import { parseJobRegistration } from "../../engine/commands/jobs.ts";
import {
  checkIdConflict,
  checkOutboxRowChange,
  parseRegistration,
  type Registration,
  rejectTakenIds,
  taskOf,
} from "../../engine/commands/registration.ts";
import { parseTraceparent, withActiveTrace } from "../../engine/execution/tracing.ts";
import type { Recurrences } from "../../engine/scheduling/recurrences.ts";
import type { CancelWait, Clock } from "../../ports.ts";
import type { Database } from "../../postgres/database.ts";
import {
  commitToOutbox,
  drainOutbox,
  escapeNonAscii,
  findLastWaiting,
  insertIntoOutbox,
  maxJobBytes,
  type OutboxJob,
  type OutboxResult,
  readOutboxFacts,
  waitUntilDrained,
} from "../../postgres/tables/outbox-table.ts";
import { describe } from "../../primitives/describe.ts";
import { codeOf, isKronError, KronError, type KronErrorCode, messageOf } from "../../primitives/errors.ts";
import { parseExactJson } from "../../primitives/exact-json.ts";
import type { Received } from "../../runners/received.ts";
import { systemClock } from "../../system/system.ts";
import { resolvesWithin } from "../../system/waiting.ts";
import type { Runtime } from "../runtime.ts";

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
   * Like `kron.schedule` with a `task`. `after` counts from this call. The only existing timers it can change are that task's one-time
   * timers.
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

/** Dependencies for `Outbox`. */
export interface OutboxDeps {
  readonly outbox: OutboxSettings;
  readonly settings: KronSettings;
  /** Validates a payload against its task's schema. */
  readonly tasks: { check(timer: Registration, definedSchema?: StandardSchema): Promise<unknown> | undefined };
  readonly recurrences: Recurrences;
  /** Makes a call on the runtime. */
  readonly call: <Result>(request: (runtime: Runtime) => Promise<Result>) => Promise<Result>;
  /** Like `kron.finished`, but takes a tenant-scoped ID. */
  readonly finished: (id: string, options: FinishedOptions) => Promise<RunResult>;
  /** The `start()` in progress, if any. */
  readonly starting: () => Promise<void> | undefined;
  /** Whether this process keeps polling while the table is empty. Other processes stop once they've fully backed off. */
  readonly isPrimaryPoller: () => boolean;
}

/** The polling interval, which doubles while the table is empty. */
const minPollIntervalMs = 10;
const maxPollIntervalMs = 1_000;
/** How often the engine is told what's left in the table. */
const reportIntervalMs = 10_000;
const maxConnections = 2;
const databaseTimeoutMs = 2_000;
/** How long a call waits to look up existing timers. The app's transaction is held open in the meantime. */
const lookupTimeoutMs = 500;
/** Errors caused by the job itself, so a retry would fail too. */
const permanentErrorCodes: ReadonlySet<KronErrorCode> = new Set([
  "KRON_FORBIDDEN",
  "KRON_ID_INVALID",
  "KRON_ID_TAKEN",
  "KRON_OPTION_INVALID",
  "KRON_PAYLOAD_INVALID",
  "KRON_CRON_INVALID",
  "KRON_ZONE_INVALID",
]);

/** A parsed row, or the reason it's invalid. */
type Row = { readonly timer: Registration; readonly isJob: boolean } | { readonly error: unknown };

/** One process's view of the outbox. */
export class Outbox {
  readonly #deps: OutboxDeps;
  readonly #clock: Clock = systemClock();
  #isOpen = false;
  #pollIntervalMs = minPollIntervalMs;
  #cancelWait: CancelWait | undefined;
  #polling: Promise<void> | undefined;
  #database: Database | undefined;
  /** Connects and creates the table. Reset to undefined on failure. */
  #opening: Promise<Database> | undefined;
  /** The first error in the current poll. */
  #failure: unknown;
  /** The first error in the last completed poll. */
  #lastFailure: unknown;
  /** Whether the last poll failed or timed out. If so, calls don't wait for another. */
  #isUnavailable = false;
  #hasDrainedJobs = false;
  #pollStartedMs = 0;
  #nextReportMs = 0;
  #detachClock: (() => void) | undefined;

  constructor(deps: OutboxDeps) {
    this.#deps = deps;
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
      await execute(insertIntoOutbox(outbox.schema, rows));
      this.#pollSoon();
    };
    const enqueue = async (call: EnqueueCall) => {
      const prepared = this.prepare(call, tenant);
      const timers = prepared.jobs;
      const jobOptions = "jobs" in call ? call.jobs : [call.options];
      const withIds = timers.filter((_, index) => jobOptions[index]?.id !== undefined);
      const existing = await this.#lookUp(withIds);
      rejectTakenIds(withIds, (id) => existing.get(id)?.definition);

      const schemas = timers.map((_, index) => schemaOfJob(call, index));
      await write(prepared, schemas);
      return timers.map(({ id }) => toEnqueuedJob(id, "queued", this.#deps.finished));
    };
    return {
      enqueue: (async (task: unknown, payload: unknown, options?: JobOptions) =>
        (await enqueue({ task, payload, options }))[0]) as WithinTransaction["enqueue"],
      enqueueMany: (async (jobs: readonly JobInput[], options?: unknown) => {
        rejectOptions(options);
        return enqueue({ jobs });
      }) as WithinTransaction["enqueueMany"],
      schedule: async (id: string, options: object) => {
        const { options: named, schema } = extractSchema(options);
        const rawJob = { ...named, id: parseNewTimerId(id) };
        const timer = this.#parse(rawJob, tenant);
        const existing = (await this.#lookUp([timer])).get(timer.id);
        if (existing !== undefined) checkChange(existing.definition, timer);
        await write({ jobs: [timer], rows: [toJson(rawJob, tenant, timer.payload)] }, [schema]);
        return { timerId: splitScopedId(timer.id).name, action: "queued" };
      },
    };
  }

  /** Validates `enqueue`'s arguments, and throws the same errors. */
  prepare(call: EnqueueCall, tenant: Tenant): PreparedJobs {
    const rawJobs = parseEnqueueCall(call, this.#deps.settings.random).map(({ id, options }) => ({
      id,
      ...options,
      ...(isScheduleRow({ id, ...options }) && { unique: "ever" }),
    }));
    const jobs = rawJobs.map((job) => withActiveTrace(this.#parse(job, tenant)));
    return { jobs, rows: rawJobs.map((job, index) => toJson(job, tenant, jobs[index]?.payload)) };
  }

  /** Inserts rows over Kron's own connection, and resolves to the last one's ID. Rejects like `createOutbox` or `commitToOutbox`. */
  async insert(rows: readonly string[]): Promise<string> {
    return commitToOutbox(await this.#connect(), this.#deps.outbox.schema, rows);
  }

  /** Whether every row up to `rowId` has been picked up or rejected. Rejects with database errors. */
  async isDrainedUpTo(rowId: string): Promise<boolean> {
    return (await findLastWaiting(await this.#connect(), this.#deps.outbox.schema, rowId)) === undefined;
  }

  /**
   * Creates the table. Rejects with `KRON_STORE_UNUSABLE` or `KRON_STORE_FAILED` if the outbox could never work, for example without the
   * driver. Resolves if the database is only temporarily unavailable, since timers stored on disk don't need it. `close` closes the
   * connections.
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
    this.#schedulePoll();
    this.#detachClock ??= this.#deps.settings.clock.beforeAdvance?.(() => this.#flushBeforeAdvance());
  }

  /** A virtual clock only advances once every committed job has been picked up. Resolves to whether there were any since the last call. */
  async #flushBeforeAdvance(): Promise<boolean> {
    await this.flush();
    const hasDrainedJobs = this.#hasDrainedJobs;
    this.#hasDrainedJobs = false;
    return hasDrainedJobs;
  }

  /**
   * Picks up the jobs committed before this call, or waits for another process to do so. Never rejects, and resolves promptly even if the
   * database is unresponsive. Resolves to the error, if any, that may have left jobs in the table.
   */
  async flush(): Promise<unknown> {
    let failure: unknown;
    const drain = async (): Promise<void> => {
      // A poll that's already in progress may have missed the latest jobs.
      await this.#polling;
      if (!this.#isOpen) return;
      await (this.#polling ?? this.#pollNow(true));
      failure = this.#failure;
      if (this.#database !== undefined) await waitUntilDrained(this.#database, this.#deps.outbox.schema, this.#clock);
    };
    // A producer has no regular poll that would notice a recovery.
    if (this.#isUnavailable && this.#deps.settings.role !== "producer") return this.#lastFailure;
    // The next poll will report any database error.
    const settled = drain().catch(ignore);
    if (!(await resolvesWithin(this.#clock, settled, databaseTimeoutMs))) this.#isUnavailable = true;
    return failure;
  }

  /** Stops polling. Resolves after the current poll, or promptly if the database is unresponsive. */
  async close(): Promise<void> {
    this.#isOpen = false;
    this.#cancelWait?.();
    this.#detachClock?.();
    this.#detachClock = undefined;
    const opening = this.#opening;
    this.#opening = undefined;
    this.#database = undefined;
    const closed = Promise.resolve(this.#polling).then(() => opening?.then((database) => database.close(), ignore));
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
   * The table may not exist yet during startup, or if the database was unavailable then. If it's still missing, the insert explains why.
   */
  async #ensureTable(): Promise<void> {
    await this.#deps.starting()?.catch(ignore);
    if (this.#isOpen && this.#database === undefined)
      await resolvesWithin(this.#clock, this.#connect().catch(ignore), databaseTimeoutMs);
  }

  /**
   * Looks up existing timers with the same IDs as `timers`, so that a row that would be rejected fails while its transaction can still roll
   * back. This is best effort: slow lookups are skipped, and the engine has the final say when it picks up the row.
   */
  async #lookUp(timers: readonly Registration[]): Promise<ReadonlyMap<string, TimerRow>> {
    const existing = new Map<string, TimerRow>();
    const find = async ({ id }: Registration): Promise<void> => {
      const row = await this.#deps.call((runtime) => runtime.execute("timer.get", { id, orNull: true })).catch(ignore);
      if (row && row.timer.state !== "cancelled") existing.set(id, row);
    };
    if (timers.length > 0) await resolvesWithin(this.#clock, Promise.all(timers.map(find)), lookupTimeoutMs);
    return existing;
  }

  /** The caller's transaction usually commits within moments. */
  #pollSoon(): void {
    this.#isUnavailable = false;
    // Don't restart a short wait, or a steady stream of calls would keep postponing the poll.
    if (this.#pollIntervalMs === minPollIntervalMs) return;
    this.#pollIntervalMs = minPollIntervalMs;
    if (this.#isOpen && this.#polling === undefined) this.#schedulePoll();
  }

  #schedulePoll(): void {
    // A producer leaves the rows to the workers, unless one of its calls needs them.
    if (this.#deps.settings.role === "producer") return;
    this.#cancelWait?.();
    this.#cancelWait = this.#clock.wakeAfter(this.#pollIntervalMs, () => void this.#pollNow(false), false);
  }

  /** Polls now. Never rejects. With `isForced`, polls even if this process isn't the primary poller. */
  #pollNow(isForced: boolean): Promise<void> {
    this.#cancelWait?.();
    this.#polling = this.#poll(isForced).finally(() => {
      this.#polling = undefined;
      if (this.#isOpen) this.#schedulePoll();
    });
    return this.#polling;
  }

  /** Never rejects. */
  async #poll(isForced: boolean): Promise<void> {
    const { outbox, settings, isPrimaryPoller } = this.#deps;
    if (this.#pollIntervalMs === maxPollIntervalMs && !isForced && !this.#isUnavailable && !isPrimaryPoller()) return;
    this.#pollIntervalMs = Math.min(this.#pollIntervalMs * 2, maxPollIntervalMs);
    this.#failure = undefined;
    this.#pollStartedMs = this.#clock.monotonicMs();
    try {
      const count = await drainOutbox(await this.#connect(), outbox.schema, (jobs) => this.#consume(jobs));
      if (count > 0) this.#pollIntervalMs = minPollIntervalMs;
      this.#hasDrainedJobs ||= count > 0;
    } catch (error) {
      this.#failure = error;
    }
    const hasFailed = this.#failure !== undefined;
    this.#isUnavailable = hasFailed;
    if (hasFailed) this.#pollIntervalMs = maxPollIntervalMs;
    const hadFailed = this.#lastFailure !== undefined;
    if (hasFailed && !hadFailed) {
      const message = isKronError(this.#failure, "KRON_QUEUE_FULL")
        ? "The backlog is full, so new jobs will wait in the outbox table"
        : "Cannot read jobs from the outbox table";
      settings.logger.warn({ err: this.#failure }, message);
    } else if (!hasFailed && hadFailed) {
      settings.logger.info({}, "The outbox table is readable again");
    }
    this.#lastFailure = this.#failure;
    this.#reportIfDue();
  }

  /** Tells the engine what's in the table, for its health checks. A poll logs any failure that would affect this too. */
  #reportIfDue(): void {
    const nowMs = this.#clock.monotonicMs();
    if (this.#database === undefined || nowMs < this.#nextReportMs) return;
    this.#nextReportMs = nowMs + reportIntervalMs;

    readOutboxFacts(this.#database, this.#deps.outbox.schema)
      .then((facts) => this.#deps.call((runtime) => runtime.execute("outbox.report", facts)))
      .catch(ignore);
  }

  #consume(jobs: readonly OutboxJob[]): Promise<OutboxResult[]> {
    // A poll never ends while rows arrive faster than we can take them.
    if (this.#clock.monotonicMs() - this.#pollStartedMs > reportIntervalMs) this.#reportIfDue();

    const rows = jobs.map((job) => this.#parseRow(job));
    // If several rows schedule the same one-time timer, only the last counts. Otherwise, reprocessing them would move the timer each time
    // and cause an extra run.
    const last = new Map(rows.map((row) => [oneShotKey(row), row]));
    const isReplaced = (row: Row): boolean => oneShotKey(row) !== undefined && last.get(oneShotKey(row)) !== row;
    // Propose them all in one event loop iteration, so that they share a write. A row only waits for an earlier one with the same ID,
    // which it must not overtake if that one doesn't fit in the backlog.
    return this.#deps.call((runtime) => {
      const latestById = new Map<string, Promise<OutboxResult>>();
      const results = rows.map((row, index) => {
        if (isReplaced(row)) return "taken";

        const consume = () => this.#consumeRow(runtime, row, jobs[index] as OutboxJob);
        if ("error" in row) return consume();

        const earlier = latestById.get(row.timer.id);
        const result = earlier?.then((previous) => (previous === "later" ? previous : consume())) ?? consume();
        latestById.set(row.timer.id, result);
        return result;
      });
      return Promise.all(results);
    });
  }

  #parseRow({ key, text, ageMs }: OutboxJob): Row {
    try {
      if (text === undefined) throw tooLargeError();
      const job = parseExactJson(text);
      if (!isPlainObject(job)) throw optionError("job", `Expected a job to be an object, got ${describe(job)}`);
      requireIdIfUnique(job);

      const isJob = !isScheduleRow(job);
      const {
        tenant = null,
        traceparent,
        taggedPayload,
        ...rawJob
      }: RawOptions = isJob ? { id: `${jobIdPrefix(String(job.task))}:${key}`, ...job } : job;
      const payload = taggedPayload === undefined ? rawJob.payload : fromTaggedJson(taggedPayload);
      const timer = {
        ...this.#parse({ ...rawJob, payload }, tenant as Tenant),
        traceparent: parseTraceparent(traceparent),
      };
      if (isJob && rawJob.after === undefined && timer.intent === undefined) return { timer, isJob };
      // A virtual clock hasn't moved since the transaction.
      const waitedMs = this.#deps.settings.clock.beforeAdvance === undefined ? ageMs : 0;
      if (waitedMs > timer.requestedAtMs) throw optionError("created_at", "The row's timestamp is before 1970");
      return { timer: { ...timer, requestedAtMs: timer.requestedAtMs - waitedMs }, isJob };
    } catch (error) {
      return { error };
    }
  }

  async #consumeRow(runtime: Runtime, row: Row, { key, text }: OutboxJob): Promise<OutboxResult> {
    const reject = (error: unknown): OutboxResult => {
      const rejection = messageOf(error);
      const details = { job: text?.slice(0, 200), reason: rejection };
      this.#deps.settings.logger.error(details, "Rejected an invalid job, which stays in the outbox table");
      this.#nextReportMs = 0;
      return { rejection };
    };
    if ("error" in row) return reject(row.error);
    const { timer, isJob } = row;
    const requestId = (): string => `row ${key}`;
    try {
      await (isJob
        ? runtime.enqueue([timer], false, requestId)
        : runtime.schedule({ ...timer, isOutboxRow: true }, undefined, requestId));
      return "taken";
    } catch (error) {
      if (isKronError(error) && (permanentErrorCodes.has(error.code) || exceedsMaxBacklog(error))) return reject(error);
      this.#failure ??= error;
      return "later";
    }
  }

  /** Validates the arguments to `enqueue` or `schedule`, and throws the same errors. */
  #parse(row: RawOptions, tenant: Tenant): Registration {
    const { id, ...rawJob } = row;
    const { settings, recurrences } = this.#deps;
    const nowMs = settings.clock.nowMs();
    if (typeof rawJob.task !== "string" || builtInTargets.some((name) => rawJob[name] !== undefined)) {
      const got = builtInTargets.find((name) => rawJob[name] !== undefined) ?? describe(rawJob.task);
      throw optionError("task", `Expected a task for a job in a transaction, got ${got}`, taskHint);
    }
    // Other programs can write rows too, and must not be able to make the app send HTTP requests.
    if (rawJob.heartbeat !== undefined)
      throw optionError("heartbeat", "The heartbeat option can't be used in a transaction");
    const options = withDefaultZone(rawJob, settings.timezone) as RawOptions;
    const parse = isScheduleRow(row) ? parseRegistration : parseJobRegistration;
    return scopeToTenant(tenant, parse(id, options, recurrences, nowMs));
  }
}

const taskHint = 'Define a task with kron.task("remind", …), and pass task: "remind" here';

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

/** Returns a key made of the ID and task if the row schedules a one-time timer, and undefined otherwise. */
function oneShotKey(row: Row): string | undefined {
  if (!("timer" in row) || row.isJob || !isOneShot(row.timer.definition)) return undefined;
  return `${row.timer.id}\n${taskOf(row.timer.definition)}`;
}

/** Whether a row stands for `schedule`. A delayed `enqueue` with an ID would look the same, so its row always sets `unique`. */
function isScheduleRow(row: RawOptions): boolean {
  if (row.cron !== undefined || row.every !== undefined) return true;
  return (row.after ?? row.at) !== undefined && row.id !== undefined && row.unique === undefined;
}

/** Other programs write plain JSON to `payload`, where a tag is just data, so a payload that needs tags has a field of its own. */
function toJson(options: RawOptions, tenant: Tenant, encodedPayload: EncodedValue | undefined): string {
  const job = withActiveTrace(tenant === null ? options : { ...options, tenant });
  const payload = decodeValue(encodedPayload);
  const taggedPayload = toJsonValue(payload, "tagged");
  const row = taggedPayload === payload ? { ...job, payload } : { ...job, payload: undefined, taggedPayload };

  const json = JSON.stringify(row, (name, value: unknown) => {
    if (typeof value !== "function") return value;
    throw optionError(name, `Expected ${name} to be data, got a function`, taskHint);
  });
  const text = escapeNonAscii(json);
  if (text.length > maxJobBytes) throw tooLargeError();
  return text;
}

function tooLargeError(): KronError {
  return new KronError(
    "KRON_PAYLOAD_INVALID",
    `The job is too large for the outbox (limit: ${maxJobBytes} bytes of JSON)`,
    {
      hint: "Store the data in your database, and pass its ID in the payload",
    },
  );
}

// The rest of this file runs Kron's statements inside the app's transaction.

type Statement<Argument> = (statement: Argument) => PromiseLike<unknown>;

/**
 * A transaction from `pg`, postgres.js, Knex, Kysely, Drizzle, Prisma, TypeORM or Sequelize 6. For any other library, pass a function that
 * executes one SQL statement in the transaction.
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
    try {
      if (method === undefined) await (transaction as Statement<string>)(statement);
      else
        await (properties as Record<string, Statement<unknown>>)[method]?.(
          method === "executeQuery" ? toKyselyQuery(statement) : statement,
        );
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
    const [errorCode, text] = [codeOf(cause), cause.message];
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
