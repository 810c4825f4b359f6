/**
 * Jobs that an application enqueues in its own database transaction. They are rows of a table, the outbox. When the transaction has
 * committed, a runtime takes them over.
 *
 * If a process or connection fails meanwhile, a job may be taken over twice. This has no effect: a job has an id, and the log
 * remembers the row of a request with `after` as it does any repeated call. `after` counts from the writing of the row, whose age the
 * database measures. So no clock is compared with another.
 *
 * Every user of the database who may insert can write rows, so they are not trusted. A row names a task, never a command, module, request
 * or callback. It changes no timer but a one-shot of that task. A row that is refused holds back no other.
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

/** Calls that take effect when the transaction of the application commits. Their `action` is `queued`. */
export interface WithinTransaction {
  /** As `kron.enqueue`. Call `finished` of a job only after the commit. */
  enqueue<Payload = unknown, Result = unknown>(
    task: string,
    payload?: Payload & PlainData<Payload>,
    options?: JobOptions,
  ): Promise<EnqueuedJob<Result>>;
  enqueue(jobs: readonly Job[]): Promise<readonly EnqueuedJob[]>;
  /** As `kron.schedule` with a `task`. `after` counts from the call. Of existing timers, it changes only one-shots of that task. */
  schedule<Payload = unknown>(id: string, options: ScheduleOptions<Payload> & TaskChoice): Promise<ScheduleResult>;
}

type TaskChoice = Extract<TargetChoice, { readonly task: string }>;

/** The parts that an outbox needs. */
export interface OutboxParts {
  readonly outbox: OutboxSettings;
  readonly settings: KronSettings;
  /** Validates a payload against its task's schema. */
  readonly tasks: { check(timer: Registration): Promise<unknown> | undefined };
  readonly recurrences: Recurrences;
  /** Runs a call on the runtime. */
  readonly ask: <Answer>(question: (runtime: Runtime) => Promise<Answer>) => Promise<Answer>;
  /** As `kron.finished`, for an id with its tenant. */
  readonly finished: (id: string, options: FinishedOptions) => Promise<RunResult>;
  /** The `start()` that has not ended yet, if there is one. */
  readonly starting: () => Promise<void> | undefined;
  /** Whether this process also takes over the jobs of other processes. */
  readonly isResponsible: () => boolean;
}

/** The wait between two reads of the table. It doubles while there are no jobs. */
const waitMsMin = 10;
const waitMsMax = 1_000;
const connectionsMax = 2;
const endMsMax = 2_000;
/** How long a call waits for the runtime to show existing timers. The transaction of the application is open meanwhile. */
const lookupMsMax = 500;
/** Errors of the runtime that are about the job itself, so that another try would fail too. */
const refusalCodes: ReadonlySet<KronErrorCode> = new Set([
  "KRON_FORBIDDEN",
  "KRON_ID_INVALID",
  "KRON_ID_TAKEN",
  "KRON_OPTION_INVALID",
  "KRON_PAYLOAD_INVALID",
  "KRON_CRON_INVALID",
  "KRON_ZONE_INVALID",
]);

/** A row that was read, or why it is not valid. */
type Row = { readonly timer: Registration; readonly isJob: boolean } | { readonly error: unknown };

/** The outbox, as one process uses it. */
export class Outbox {
  readonly #parts: OutboxParts;
  readonly #clock: Clock = systemClock();
  #isOpen = false;
  #waitMs = waitMsMin;
  #cancelWait: CancelWait | undefined;
  #checking: Promise<void> | undefined;
  #database: Database | undefined;
  /** Connects and creates the table. Undefined after it has failed. */
  #opening: Promise<Database> | undefined;
  /** The first error of the current read. */
  #failure: unknown;
  /** That of the last complete read. */
  #lastFailure: unknown;
  /** Whether the last read failed, or the database did not answer. Then no call waits for another one. */
  #isAway = false;
  #hasTaken = false;
  #leaveClock: (() => void) | undefined;

  constructor(parts: OutboxParts) {
    this.#parts = parts;
  }

  /** The calls within a transaction, for the timers of a tenant or those without one. Throws `KRON_OPTION_INVALID`. */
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
   * Creates the table. Rejects with `KRON_STORE_UNUSABLE` and `KRON_STORE_FAILED` if jobs could never be taken over, as without the driver.
   * Resolves if the database is only away, because timers in files do not need it. `end` closes the connections.
   */
  async open(): Promise<void> {
    await this.#connect().catch(async (error: unknown) => {
      const { isServerAway } = await import("../../postgres/database.ts");
      if (!isServerAway(error)) throw error;
    });
  }

  /** Begins to take over jobs. */
  begin(): void {
    this.#isOpen = true;
    this.#wait();
    this.#leaveClock ??= this.#parts.settings.clock.onQuiet?.(() => this.#fetchForClock());
  }

  /** A virtual clock moves on only when all committed jobs are taken over. Resolves with whether there were any since the last call. */
  async #fetchForClock(): Promise<boolean> {
    await this.takeOver();
    const hasTaken = this.#hasTaken;
    this.#hasTaken = false;
    return hasTaken;
  }

  /**
   * Takes over the jobs whose transactions have committed before this call, or waits until another process has done so. Never rejects, and
   * resolves soon even if the database does not answer. Resolves with the error because of which jobs may have stayed in the table.
   */
  async takeOver(): Promise<unknown> {
    let failure: unknown;
    const taken = async (): Promise<void> => {
      // A check that has begun may have missed the latest jobs.
      await this.#checking;
      if (!this.#isOpen) return;
      await (this.#checking ?? this.#checkNow(true));
      failure = this.#failure;
      if (this.#database !== undefined) await untilTaken(this.#database, this.#parts.outbox.schema, this.#clock);
    };
    if (this.#isAway) return this.#lastFailure;
    // The next check reports an error of the database.
    const settled = taken().catch(ignore);
    if (!(await within(this.#clock, settled, endMsMax))) this.#isAway = true;
    return failure;
  }

  /** Takes over no more jobs. Resolves after the last one, or soon if the database does not answer. */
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

  /** The table may be missing during the start, or if the database was away then. If it still is, the insert fails and says why. */
  async #untilTable(): Promise<void> {
    await this.#parts.starting()?.catch(ignore);
    if (this.#isOpen && this.#database === undefined)
      await within(this.#clock, this.#connect().catch(ignore), endMsMax);
  }

  /**
   * The timers that have the ids of `timers` now, by id. So a row that would be refused fails while its transaction can still be rolled back.
   * Leaves out what the runtime does not show soon; the engine decides in any case when it takes the row over.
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

  /** The transaction of a call usually commits within moments. */
  #checkSoon(): void {
    this.#isAway = false;
    this.#waitMs = waitMsMin;
    if (this.#isOpen && this.#checking === undefined) this.#wait();
  }

  #wait(): void {
    this.#cancelWait?.();
    this.#cancelWait = this.#clock.wakeAfter(this.#waitMs, () => void this.#checkNow(false), false);
  }

  /** Reads the table now. Never rejects. With `isAsked`, it does so even if another process is responsible. */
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
      settings.logger.warn({ err: this.#failure }, "Jobs cannot be read from the outbox in the database");
    } else if (!hasFailed && hadFailed) {
      settings.logger.info({}, "Jobs can be read from the outbox again");
    }
    this.#lastFailure = this.#failure;
  }

  #take(jobs: readonly OutboxJob[]): Promise<TakenJob[]> {
    const rows = jobs.map((job) => this.#readRow(job));
    // Of several rows for one one-shot the last counts. If all were taken over twice, each would move the timer and cause another run.
    const last = new Map(rows.map((row) => [oneShotOf(row), row]));
    const isReplaced = (row: Row): boolean => oneShotOf(row) !== undefined && last.get(oneShotOf(row)) !== row;
    // All are proposed in one turn, so they share a write.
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
      // A virtual clock has not moved since the transaction.
      const waitedMs = this.#parts.settings.clock.onQuiet === undefined ? ageMs : 0;
      if (waitedMs > timer.askedAtMs) throw optionError("made", "Expected the row to be made after 1970");
      return { timer: { ...timer, askedAtMs: timer.askedAtMs - waitedMs, requestId: `row ${key}` }, isJob };
    } catch (error) {
      return { error };
    }
  }

  async #takeOne(runtime: Runtime, row: Row, text: string | undefined): Promise<TakenJob> {
    const refuse = (error: unknown): TakenJob => {
      const refusal = messageOf(error);
      const details = { job: text?.slice(0, 200), reason: refusal };
      this.#parts.settings.logger.error(details, "A job in the outbox is invalid, and stays there");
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

  /** Reads the arguments of `enqueue` or `schedule`. Throws as they do. */
  #read({ id, ...given }: RawOptions, tenant: Tenant): Registration {
    const { settings, recurrences } = this.#parts;
    const nowMs = settings.clock.nowMs();
    if (typeof given.task !== "string" || ownTargets.some((name) => given[name] !== undefined)) {
      const got = ownTargets.find((name) => given[name] !== undefined) ?? describe(given.task);
      throw optionError("task", `Expected a task for a job in a transaction, got ${got}`, taskHint);
    }
    // Other programs than the application can write rows, and must not make it send requests.
    if (given.heartbeat !== undefined)
      throw optionError("heartbeat", "Expected no heartbeat in a transaction, got one");
    if (given.payload !== undefined) checkJsonPayload(given.payload);
    const options = withZone(given, settings.timezone) as RawOptions;
    const read = isScheduled(given) ? readRegistration : readJobTimer;
    return ofTenant(tenant, read(id, options, recurrences, nowMs));
  }
}

const taskHint = 'Give the work a name with kron.task("remind", …), and write task: "remind" here';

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

/** Throws if the engine would refuse the row of `schedule`, as the timer has the definition `existing`. */
function refuseChange(existing: TimerDefinition, timer: Registration): void {
  const { id, definition } = timer;
  const isRepeated = !isOneShot(definition) && isSameRule(existing, definition);
  const refusal =
    whyTaken(existing, timer, "schedule") ?? (isRepeated ? undefined : whyRowMayNotChange(id, existing, definition));
  if (refusal !== undefined) throw refusal;
}

/** The id and task of a row that schedules a one-shot; undefined for other rows. */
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
  return new KronError("KRON_PAYLOAD_INVALID", `Expected a job of at most ${jobBytesMax} bytes as JSON, got more`, {
    hint: "Keep the data in your database, and give the job its id",
  });
}

// Runs Kron's statements in a transaction that belongs to the application.

type Statement<Argument> = (statement: Argument) => PromiseLike<unknown>;

/**
 * A transaction of `pg`, postgres.js, Knex, Kysely, Drizzle, Prisma or TypeORM. For other libraries, a function that executes one SQL
 * statement in the transaction.
 */
export type Transaction =
  | Statement<string>
  | { readonly query: Statement<string> }
  | { readonly unsafe: Statement<string> }
  | { readonly raw: Statement<string> }
  | { readonly execute: Statement<string> }
  | { readonly $executeRawUnsafe: Statement<string> }
  // Any parameter fits `never`: the type of a query is Kysely's own.
  | { readonly executeQuery: Statement<never> };

/** The methods by which each library executes text. The order matters: some have several of them. */
const methods = [
  "unsafe", // postgres.js
  "$executeRawUnsafe", // Prisma
  "executeQuery", // Kysely
  "raw", // Knex
  "query", // pg, TypeORM
  "execute", // Drizzle
] as const;

/** Finds out how to execute a statement in `transaction`. Throws `KRON_OPTION_INVALID`. */
function readTransaction(transaction: unknown): (statement: string) => Promise<void> {
  const members = Object(transaction) as Readonly<Record<string, unknown>>;
  const method = methods.find((name) => typeof members[name] === "function");
  if (method === undefined && typeof transaction !== "function") {
    const expected = `Expected a transaction of a database library, got ${describe(transaction)}`;
    throw optionError(
      "transaction",
      expected,
      "Give a function that executes one SQL statement: kron.within((statement) => tx.run(statement))",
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

/** A statement as Kysely compiles it. */
function compiled(sql: string): object {
  return { sql, parameters: [], query: { kind: "RawNode", sqlFragments: [sql], parameters: [] } };
}

/** Libraries wrap the error of the driver. Prisma has its code only in the message. */
function isMissingTable(error: unknown): boolean {
  for (let cause = error; cause instanceof Error; cause = cause.cause) {
    const [own, text] = [codeOf(cause), cause.message];
    if (["42P01", "3F000"].some((code) => own === code || text.includes(`\`${code}\``))) return true;
  }
  return false;
}

function missingTable(cause: unknown): KronError {
  return new KronError("KRON_STORE_UNUSABLE", "The database has no table for the outbox", {
    cause,
    hint: "Start a runtime with the option `outbox` or `store` once; it creates the table",
  });
}
