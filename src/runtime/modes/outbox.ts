/**
 * The transactional outbox. An app enqueues jobs by inserting rows into the outbox table inside its own database transaction. Once that
 * commits, Kron moves them into the log.
 *
 * If a process or connection fails midway, a row may be processed twice. That's harmless: jobs have IDs, and a `schedule` row is
 * deduplicated like any other retried request. `after` counts from when the row was written, using the age that the database reports, so we
 * never compare two clocks.
 *
 * Any database user with insert rights can write rows, so they're untrusted. A row can only name a task, never a command, module, HTTP
 * request or callback, and can only modify that task's one-time timers. A rejected row doesn't block the others.
 */

import { type EnqueuedJob, enqueued, type FinishedOptions, type RunResult } from "../../api/contract/finished.ts";
import type { KronSettings } from "../../config/kron-options.ts";
import { type TargetChoice, withZone } from "../../config/schedule-call.ts";
import type { OutboxSettings } from "../../config/store-options.ts";
import type { TimerDefinition } from "../../core/model/definition.ts";
import { lookupId, ofTenant, splitScopedId, type Tenant } from "../../core/model/ids.ts";
import { type Job, type JobOptions, jobIdPrefix, readEnqueue } from "../../core/options/job-options.ts";
import { isPlainObject, optionError, type RawOptions } from "../../core/options/option-parser.ts";
import { type PlainData, type ScheduleOptions, scheduleChoices } from "../../core/options/options.ts";
import { ownTargets } from "../../core/options/target-options.ts";
import { isOneShot, isSameRule } from "../../core/plan/recurrence.ts";
import type { TimerRow } from "../../core/views/views.ts";
import type { ScheduleResult } from "../../engine/commands/commands.ts";
import { readJobTimer } from "../../engine/commands/jobs.ts";
import {
  type Registration,
  readRegistration,
  refuseTakenIds,
  taskOf,
  whyRowMayNotChange,
  whyTaken,
} from "../../engine/commands/registration.ts";
import { readTraceparent, withActiveTrace } from "../../engine/execution/tracing.ts";
import type { Recurrences } from "../../engine/scheduling/recurrences.ts";
import type { CancelWait, Clock } from "../../ports.ts";
import type { Database } from "../../postgres/database.ts";
import {
  asAscii,
  insertIntoOutbox,
  jobBytesMax,
  type OutboxJob,
  type TakenJob,
  takeFromOutbox,
  untilTaken,
} from "../../postgres/tables/outbox-table.ts";
import { describe } from "../../primitives/describe.ts";
import { codeOf, isKronError, KronError, type KronErrorCode, messageOf } from "../../primitives/errors.ts";
import { checkJsonPayload, parseExactJson } from "../../primitives/exact-json.ts";
import { systemClock } from "../../system/system.ts";
import { within } from "../../system/waiting.ts";
import type { Runtime } from "../runtime.ts";

/** Calls that take effect when your transaction commits. Their results have `action: "queued"`. */
export interface WithinTransaction {
  /** Like `kron.enqueue`. Don't call a job's `finished()` until after the commit. */
  enqueue<Payload = unknown, Result = unknown>(
    task: string,
    payload?: Payload & PlainData<Payload>,
    options?: JobOptions,
  ): Promise<EnqueuedJob<Result>>;
  enqueue(jobs: readonly Job[]): Promise<readonly EnqueuedJob[]>;
  /**
   * Like `kron.schedule` with a `task`. `after` counts from this call. The only existing timers it can change are that task's one-time
   * timers.
   */
  schedule<Payload = unknown>(id: string, options: ScheduleOptions<Payload> & TaskChoice): Promise<ScheduleResult>;
}

type TaskChoice = Extract<TargetChoice, { readonly task: string }>;

/** Dependencies for `Outbox`. */
export interface OutboxParts {
  readonly outbox: OutboxSettings;
  readonly settings: KronSettings;
  /** Validates a payload against its task's schema. */
  readonly tasks: { check(timer: Registration): Promise<unknown> | undefined };
  readonly recurrences: Recurrences;
  /** Makes a call on the runtime. */
  readonly ask: <Answer>(question: (runtime: Runtime) => Promise<Answer>) => Promise<Answer>;
  /** Like `kron.finished`, but takes a tenant-scoped ID. */
  readonly finished: (id: string, options: FinishedOptions) => Promise<RunResult>;
  /** The `start()` in progress, if any. */
  readonly starting: () => Promise<void> | undefined;
  /** Whether this process should also pick up other processes' jobs. */
  readonly isResponsible: () => boolean;
}

/** The polling interval, which doubles while the table is empty. */
const waitMsMin = 10;
const waitMsMax = 1_000;
const connectionsMax = 2;
const endMsMax = 2_000;
/** How long a call waits to look up existing timers. The app's transaction is held open in the meantime. */
const lookupMsMax = 500;
/** Errors caused by the job itself, so a retry would fail too. */
const refusalCodes: ReadonlySet<KronErrorCode> = new Set([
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
  readonly #parts: OutboxParts;
  readonly #clock: Clock = systemClock();
  #isOpen = false;
  #waitMs = waitMsMin;
  #cancelWait: CancelWait | undefined;
  #checking: Promise<void> | undefined;
  #database: Database | undefined;
  /** Connects and creates the table. Reset to undefined on failure. */
  #opening: Promise<Database> | undefined;
  /** The first error in the current poll. */
  #failure: unknown;
  /** The first error in the last completed poll. */
  #lastFailure: unknown;
  /** Whether the last poll failed or timed out. If so, calls don't wait for another. */
  #isAway = false;
  #hasTaken = false;
  #leaveClock: (() => void) | undefined;

  constructor(parts: OutboxParts) {
    this.#parts = parts;
  }

  /** Returns the API for making calls inside `transaction`, scoped to `tenant`. Throws `KRON_OPTION_INVALID`. */
  within(transaction: Transaction, tenant: Tenant): WithinTransaction {
    const execute = readTransaction(transaction);
    const { settings, outbox, tasks } = this.#parts;
    const write = async (given: readonly RawOptions[], timers: readonly Registration[]): Promise<ScheduleResult[]> => {
      const jobs = given.map((job) => withActiveTrace(tenant === null ? job : { ...job, tenant }));
      for (const timer of timers) await tasks.check(timer);
      const statement = insertIntoOutbox(outbox.schema, jobs.map(toJson));
      await this.#untilTable();
      await execute(statement);
      this.#checkSoon();
      return timers.map(({ id }) => ({ timerId: splitScopedId(id).name, action: "queued" }));
    };
    const enqueue = async (...job: readonly unknown[]) => {
      const given = readEnqueue(job, settings.random).map(({ id, options }) => ({ id, ...options }));
      const timers = given.map((one) => this.#read(one, tenant));
      const asked = (Array.isArray(job[0]) ? job[0] : [job[2]]) as readonly (JobOptions | undefined)[];
      const named = timers.filter((_, at) => asked[at]?.id !== undefined);
      const existing = await this.#lookUp(named);
      refuseTakenIds(named, (id) => existing.get(id)?.definition);
      const written = enqueued(await write(given, timers), (name, options) =>
        this.#parts.finished(lookupId(tenant, name) ?? "", options),
      );
      return Array.isArray(job[0]) ? written : written[0];
    };
    return {
      enqueue: enqueue as WithinTransaction["enqueue"],
      schedule: async (id, options) => {
        const given = { ...options, id };
        const timer = this.#read(given, tenant);
        const existing = (await this.#lookUp([timer])).get(timer.id);
        if (existing !== undefined) refuseChange(existing.definition, timer);
        const [written] = await write([given], [timer]);
        return written as ScheduleResult;
      },
    };
  }

  /**
   * Creates the table. Rejects with `KRON_STORE_UNUSABLE` or `KRON_STORE_FAILED` if the outbox could never work, for example without the
   * driver. Resolves if the database is only temporarily unavailable, since timers stored on disk don't need it. `end` closes the
   * connections.
   */
  async open(): Promise<void> {
    await this.#connect().catch(async (error: unknown) => {
      const { isServerAway } = await import("../../postgres/database.ts");
      if (!isServerAway(error)) throw error;
    });
  }

  /** Starts polling. */
  begin(): void {
    this.#isOpen = true;
    this.#wait();
    this.#leaveClock ??= this.#parts.settings.clock.onQuiet?.(() => this.#fetchForClock());
  }

  /** A virtual clock only advances once every committed job has been picked up. Resolves to whether there were any since the last call. */
  async #fetchForClock(): Promise<boolean> {
    await this.takeOver();
    const hasTaken = this.#hasTaken;
    this.#hasTaken = false;
    return hasTaken;
  }

  /**
   * Picks up the jobs committed before this call, or waits for another process to do so. Never rejects, and resolves promptly even if the
   * database is unresponsive. Resolves to the error, if any, that may have left jobs in the table.
   */
  async takeOver(): Promise<unknown> {
    let failure: unknown;
    const taken = async (): Promise<void> => {
      // A poll that's already in progress may have missed the latest jobs.
      await this.#checking;
      if (!this.#isOpen) return;
      await (this.#checking ?? this.#checkNow(true));
      failure = this.#failure;
      if (this.#database !== undefined) await untilTaken(this.#database, this.#parts.outbox.schema, this.#clock);
    };
    if (this.#isAway) return this.#lastFailure;
    // The next poll will report any database error.
    const settled = taken().catch(ignore);
    if (!(await within(this.#clock, settled, endMsMax))) this.#isAway = true;
    return failure;
  }

  /** Stops polling. Resolves after the current poll, or promptly if the database is unresponsive. */
  async end(): Promise<void> {
    this.#isOpen = false;
    this.#cancelWait?.();
    this.#leaveClock?.();
    this.#leaveClock = undefined;
    const opening = this.#opening;
    this.#opening = undefined;
    this.#database = undefined;
    const closed = Promise.resolve(this.#checking).then(() => opening?.then((database) => database.close(), ignore));
    await within(this.#clock, closed, endMsMax);
  }

  #connect(): Promise<Database> {
    this.#opening ??= openTable(this.#parts.outbox, this.#clock).then(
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
  async #untilTable(): Promise<void> {
    await this.#parts.starting()?.catch(ignore);
    if (this.#isOpen && this.#database === undefined)
      await within(this.#clock, this.#connect().catch(ignore), endMsMax);
  }

  /**
   * Looks up existing timers with the same IDs as `timers`, so that a row that would be rejected fails while its transaction can still roll
   * back. This is best effort: slow lookups are skipped, and the engine has the final say when it picks up the row.
   */
  async #lookUp(timers: readonly Registration[]): Promise<ReadonlyMap<string, TimerRow>> {
    const existing = new Map<string, TimerRow>();
    const find = async ({ id }: Registration): Promise<void> => {
      const row = await this.#parts.ask((runtime) => runtime.ask("timer.get", { id, orNull: true })).catch(ignore);
      if (row && row.timer.state !== "cancelled") existing.set(id, row);
    };
    if (timers.length > 0) await within(this.#clock, Promise.all(timers.map(find)), lookupMsMax);
    return existing;
  }

  /** The caller's transaction usually commits within moments. */
  #checkSoon(): void {
    this.#isAway = false;
    this.#waitMs = waitMsMin;
    if (this.#isOpen && this.#checking === undefined) this.#wait();
  }

  #wait(): void {
    this.#cancelWait?.();
    this.#cancelWait = this.#clock.wakeAfter(this.#waitMs, () => void this.#checkNow(false), false);
  }

  /** Polls now. Never rejects. With `isAsked`, polls even if another process is responsible. */
  #checkNow(isAsked: boolean): Promise<void> {
    this.#cancelWait?.();
    this.#checking = this.#check(isAsked).finally(() => {
      this.#checking = undefined;
      if (this.#isOpen) this.#wait();
    });
    return this.#checking;
  }

  /** Never rejects. */
  async #check(isAsked: boolean): Promise<void> {
    const { outbox, settings, isResponsible } = this.#parts;
    if (this.#waitMs === waitMsMax && !isAsked && !this.#isAway && !isResponsible()) return;
    this.#waitMs = Math.min(this.#waitMs * 2, waitMsMax);
    this.#failure = undefined;
    try {
      const count = await takeFromOutbox(await this.#connect(), outbox.schema, (jobs) => this.#take(jobs));
      if (count > 0) this.#waitMs = waitMsMin;
      this.#hasTaken ||= count > 0;
    } catch (error) {
      this.#failure = error;
    }
    const hasFailed = this.#failure !== undefined;
    this.#isAway = hasFailed;
    if (hasFailed) this.#waitMs = waitMsMax;
    const hadFailed = this.#lastFailure !== undefined;
    if (hasFailed && !hadFailed) {
      settings.logger.warn({ err: this.#failure }, "Cannot read jobs from the outbox table");
    } else if (!hasFailed && hadFailed) {
      settings.logger.info({}, "The outbox table is readable again");
    }
    this.#lastFailure = this.#failure;
  }

  #take(jobs: readonly OutboxJob[]): Promise<TakenJob[]> {
    const rows = jobs.map((job) => this.#readRow(job));
    // If several rows schedule the same one-time timer, only the last counts. Otherwise, reprocessing them would move the timer each time
    // and cause an extra run.
    const last = new Map(rows.map((row) => [oneShotOf(row), row]));
    const isReplaced = (row: Row): boolean => oneShotOf(row) !== undefined && last.get(oneShotOf(row)) !== row;
    // Propose them all in one event loop iteration, so that they share a write.
    return this.#parts.ask((runtime) =>
      Promise.all(rows.map((row, at) => (isReplaced(row) ? "taken" : this.#takeOne(runtime, row, jobs[at]?.text)))),
    );
  }

  #readRow({ key, text, ageMs }: OutboxJob): Row {
    try {
      if (text === undefined) throw tooLarge();
      const job = parseExactJson(text);
      if (!isPlainObject(job)) throw optionError("job", `Expected a job to be an object, got ${describe(job)}`);
      const isJob = !isScheduled(job);
      const {
        tenant = null,
        traceparent,
        ...given
      }: RawOptions = isJob ? { id: `${jobIdPrefix(String(job.task))}:${key}`, ...job } : job;
      const timer = { ...this.#read(given, tenant as Tenant), traceparent: readTraceparent(traceparent) };
      if (isJob) return { timer, isJob };
      // A virtual clock hasn't moved since the transaction.
      const waitedMs = this.#parts.settings.clock.onQuiet === undefined ? ageMs : 0;
      if (waitedMs > timer.askedAtMs) throw optionError("made", "The row's timestamp is before 1970");
      return { timer: { ...timer, askedAtMs: timer.askedAtMs - waitedMs, requestId: `row ${key}` }, isJob };
    } catch (error) {
      return { error };
    }
  }

  async #takeOne(runtime: Runtime, row: Row, text: string | undefined): Promise<TakenJob> {
    const refuse = (error: unknown): TakenJob => {
      const refusal = messageOf(error);
      const details = { job: text?.slice(0, 200), reason: refusal };
      this.#parts.settings.logger.error(details, "Rejected an invalid job, which stays in the outbox table");
      return { refusal };
    };
    if ("error" in row) return refuse(row.error);
    const { timer, isJob } = row;
    try {
      await (isJob ? runtime.enqueue([timer]) : runtime.schedule({ ...timer, isRow: true }, undefined));
      return "taken";
    } catch (error) {
      if (isKronError(error) && refusalCodes.has(error.code)) return refuse(error);
      this.#failure ??= error;
      return "later";
    }
  }

  /** Validates the arguments to `enqueue` or `schedule`, and throws the same errors. */
  #read({ id, ...given }: RawOptions, tenant: Tenant): Registration {
    const { settings, recurrences } = this.#parts;
    const nowMs = settings.clock.nowMs();
    if (typeof given.task !== "string" || ownTargets.some((name) => given[name] !== undefined)) {
      const got = ownTargets.find((name) => given[name] !== undefined) ?? describe(given.task);
      throw optionError("task", `Expected a task for a job in a transaction, got ${got}`, taskHint);
    }
    // Other programs can write rows too, and must not be able to make the app send HTTP requests.
    if (given.heartbeat !== undefined)
      throw optionError("heartbeat", "The heartbeat option can't be used in a transaction");
    if (given.payload !== undefined) checkJsonPayload(given.payload);
    const options = withZone(given, settings.timezone) as RawOptions;
    const read = isScheduled(given) ? readRegistration : readJobTimer;
    return ofTenant(tenant, read(id, options, recurrences, nowMs));
  }
}

const taskHint = 'Define a task with kron.task("remind", …), and pass task: "remind" here';

const ignore = (): void => undefined;

async function openTable(outbox: OutboxSettings, clock: Clock): Promise<Database> {
  const [{ Database }, { makeOutbox }] = await Promise.all([
    import("../../postgres/database.ts"),
    import("../../postgres/tables/schema.ts"),
  ]);
  const database = Database.open(outbox.place, connectionsMax);
  try {
    await makeOutbox(database, outbox, clock);
    return database;
  } catch (error) {
    await database.close();
    throw error;
  }
}

/** Throws if the engine would reject a `schedule` row because the timer already has the definition `existing`. */
function refuseChange(existing: TimerDefinition, timer: Registration): void {
  const { id, definition } = timer;
  const isRepeated = !isOneShot(definition) && isSameRule(existing, definition);
  const refusal =
    whyTaken(existing, timer, "schedule") ?? (isRepeated ? undefined : whyRowMayNotChange(id, existing, definition));
  if (refusal !== undefined) throw refusal;
}

/** Returns a key made of the ID and task if the row schedules a one-time timer, and undefined otherwise. */
function oneShotOf(row: Row): string | undefined {
  if (!("timer" in row) || row.isJob || !isOneShot(row.timer.definition)) return undefined;
  return `${row.timer.id}\n${taskOf(row.timer.definition)}`;
}

function isScheduled(options: RawOptions): boolean {
  return scheduleChoices.some((name) => options[name] !== undefined);
}

function toJson(job: RawOptions): string {
  const json = JSON.stringify(job, (name, value: unknown) => {
    if (typeof value !== "function") return value;
    throw optionError(name, `Expected ${name} to be data, got a function`, taskHint);
  });
  const text = asAscii(json);
  if (text.length > jobBytesMax) throw tooLarge();
  return text;
}

function tooLarge(): KronError {
  return new KronError(
    "KRON_PAYLOAD_INVALID",
    `The job is too large for the outbox (limit: ${jobBytesMax} bytes of JSON)`,
    {
      hint: "Store the data in your database, and pass its ID in the payload",
    },
  );
}

// The rest of this file runs Kron's statements inside the app's transaction.

type Statement<Argument> = (statement: Argument) => PromiseLike<unknown>;

/**
 * A transaction from `pg`, postgres.js, Knex, Kysely, Drizzle, Prisma or TypeORM. For any other library, pass a function that executes one
 * SQL statement in the transaction.
 */
export type Transaction =
  | Statement<string>
  | { readonly query: Statement<string> }
  | { readonly unsafe: Statement<string> }
  | { readonly raw: Statement<string> }
  | { readonly execute: Statement<string> }
  | { readonly $executeRawUnsafe: Statement<string> }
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
function readTransaction(transaction: unknown): (statement: string) => Promise<void> {
  const members = Object(transaction) as Readonly<Record<string, unknown>>;
  const method = methods.find((name) => typeof members[name] === "function");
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
        await (members as Record<string, Statement<unknown>>)[method]?.(
          method === "executeQuery" ? compiled(statement) : statement,
        );
    } catch (error) {
      throw isMissingTable(error) ? missingTable(error) : error;
    }
  };
}

/** Wraps a statement in the shape of a compiled Kysely query. */
function compiled(sql: string): object {
  return { sql, parameters: [], query: { kind: "RawNode", sqlFragments: [sql], parameters: [] } };
}

/** Libraries wrap the driver's error, and Prisma only includes the code in its message. */
function isMissingTable(error: unknown): boolean {
  for (let cause = error; cause instanceof Error; cause = cause.cause) {
    const [own, text] = [codeOf(cause), cause.message];
    if (["42P01", "3F000"].some((code) => own === code || text.includes(`\`${code}\``))) return true;
  }
  return false;
}

function missingTable(cause: unknown): KronError {
  return new KronError("KRON_STORE_UNUSABLE", "The outbox table doesn't exist", {
    cause,
    hint: "Start Kron once with the `outbox` or `store` option to create it",
  });
}
