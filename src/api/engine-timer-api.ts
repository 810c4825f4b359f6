/** Timers and runs over the engine of a runtime, as HTTP clients get them. */

import { isKronError, KronError } from "../core/errors.ts";
import { optionError, readCount } from "../core/options/option-reader.ts";
import { Status } from "../core/outcome.ts";
import { parseRunId, type Run } from "../core/run.ts";
import { lookupId, scopedId, splitScopedId, type Tenant, type TenantName } from "../core/tenant.ts";
import type { HistoryEntry, TimerState } from "../core/views.ts";
import { type ScheduleResult, Turns } from "../engine/commands.ts";
import { heldBackBy } from "../engine/held-back.ts";
import { type Registration, readRegistration } from "../engine/registration.ts";
import { stateOf, viewFailure, viewTimer } from "../engine/views.ts";
import type { Page, ServedRun, ServedTimer } from "./api-views.ts";
import { historyOf } from "./history-pages.ts";
import { carryOut, enqueueJobs, type ImplementedName } from "./implementations.ts";
import { type InputOf, type Operation, type OutputOf, operations } from "./operations.ts";
import { addToFirst, PageBuilder, Slices, walkTimers } from "./page.ts";
import { runEnd } from "./run-end.ts";
import { viewRun } from "./run-view.ts";
import type { ServedRuntime } from "./served-runtime.ts";
import { roughBytes } from "./wire-views.ts";

/** The result of `schedule`. */
export interface Scheduled {
  readonly timer: ServedTimer;
  readonly change: "created" | "updated" | "unchanged";
}

/** How a call of `schedule` is meant. */
export interface ScheduleTerms extends Pick<Registration, "isDeclared" | "requestId"> {
  /** Rejects with `KRON_CONFLICT` if the timer exists. */
  readonly ifAbsent?: boolean | undefined;
}

/** A filter for timers. They are sorted by tenant and name. */
export interface TimersQuery {
  /** Undefined: timers of all tenants; null: timers without one. */
  readonly tenant?: Tenant | undefined;
  /** The beginning of their names. */
  readonly prefix?: string | undefined;
  readonly state?: TimerState | undefined;
  readonly task?: string | undefined;
  /** Whether to include payloads of more than 4 KiB. */
  readonly payloads?: boolean | undefined;
  /** From 1 to 1,000. A page with large timers has fewer. */
  readonly limit: number;
  /** The `next` of the previous page. */
  readonly cursor?: string | undefined;
}

/** A filter for runs that have not ended. The oldest come first. */
export interface RunsQuery {
  readonly tenant?: Tenant | undefined;
  /** Only runs of the timer with this name. Without `tenant`, that is the timer without a tenant. */
  readonly name?: string | undefined;
  readonly state?: ServedRun["state"] | undefined;
  /** From 1 to 1,000. */
  readonly limit: number;
  readonly cursor?: string | undefined;
}

/** Which run to wait for, and how long. */
export interface FinishedQuery {
  readonly tenant?: Tenant | undefined;
  /** A certain run of the timer. */
  readonly runId?: string | undefined;
  readonly waitMs: number;
  /** Aborted when the caller has gone. */
  readonly signal: AbortSignal;
}

/** A run that must belong to `tenant`; undefined: to any. */
export interface RunKey {
  readonly tenant: Tenant | undefined;
  readonly runId: string;
}

/** Operations on one timer or one run. */
export type OneOperation = Exclude<ImplementedName, "job.enqueue">;

/** The rest of the input of such an operation. */
export type InputOn<Name extends OneOperation> = Omit<InputOf<Name>, "id" | "runId">;

/** Every time. */
const always = { sinceMs: Number.NEGATIVE_INFINITY, beforeMs: Number.POSITIVE_INFINITY };

/** The kinds of targets that clients may use. Workers execute `task`; the server executes the others, with its own rights. */
export type AllowedTarget = "task" | "http" | "command" | "module";

/**
 * Timers and their runs, for clients. Methods about a timer reject with `KRON_TIMER_NOT_FOUND`, those about a run with `KRON_RUN_NOT_FOUND`.
 * They check no rights, but never show or change anything of another tenant.
 */
export class EngineTimerApi {
  readonly #runtime: ServedRuntime;
  readonly #targets: ReadonlySet<string>;
  readonly #turns = new Turns();

  constructor(runtime: ServedRuntime, targets: readonly AllowedTarget[]) {
    this.#runtime = runtime;
    this.#targets = new Set(targets);
  }

  /**
   * Creates the timer, or gives the existing one a new definition. `options` are those of `kron.schedule`, with a target that the server
   * can execute, so no callback. Rejects with `KRON_ID_TAKEN`, and for invalid options with
   * `KRON_ID_INVALID`, `KRON_CRON_INVALID`, `KRON_DURATION_INVALID`, `KRON_ZONE_INVALID` or `KRON_PAYLOAD_INVALID`.
   */
  async schedule(key: TenantName, options: unknown, terms: ScheduleTerms = {}): Promise<Scheduled> {
    return this.#inTurn(key, () => this.#schedule(key, options, terms));
  }

  /** Like `schedule`, with options that depend on the existing timer. Also rejects with the error that `optionsOf` throws. */
  async change(
    key: TenantName,
    optionsOf: (found: ServedTimer | undefined) => unknown,
    terms: ScheduleTerms = {},
  ): Promise<Scheduled> {
    return this.#inTurn(key, async () => this.#schedule(key, optionsOf(await this.timer(key)), terms));
  }

  /** `change` builds on the current options, so changes of the same timer are made one after the other. */
  #inTurn<Result>({ tenant, name }: TenantName, change: () => Promise<Result>): Promise<Result> {
    return this.#turns.take(JSON.stringify([tenant, name]), change);
  }

  async #schedule(
    key: TenantName,
    options: unknown,
    { ifAbsent = false, isDeclared, requestId }: ScheduleTerms,
  ): Promise<Scheduled> {
    const { data } = this.#runtime.engine;
    const registration = { ...this.#read(key, options), isDeclared, requestId };
    const held = data.timers.slotOf(registration.id);
    if (ifAbsent && held !== undefined && data.timers.status.get(held) !== Status.CANCELLED) {
      throw new KronError("KRON_CONFLICT", `Timer "${key.name}" exists already`);
    }
    const { action } = await this.#runtime.commands.schedule(registration);
    const timer = await this.timer(key);
    if (timer === undefined || action === "queued") throw notFound(key);
    // Another request followed in the same moment, and only the later one was written.
    return { timer, change: action === "replaced" ? "updated" : action };
  }

  #read(key: TenantName, options: unknown): Registration {
    const { recurrences, clock } = this.#runtime.engine;
    const id = scopedId(key.tenant, key.name);
    const registration = { ...readRegistration(key.name, options, recurrences, clock.nowMs()), id };
    const { kind } = registration.definition.target;
    if (this.#targets.has(kind)) return registration;
    const expected = `Expected the option ${[...this.#targets].join(" or ")}, got ${kind === "callback" ? "none" : kind}`;
    const hint =
      kind === "callback"
        ? 'A server has no functions: write task: "remind" to name one that a worker has'
        : "The option --allow of the server permits other targets";
    throw optionError("task", expected, hint);
  }

  async timer(key: TenantName): Promise<ServedTimer | undefined> {
    const slot = this.#find(key);
    if (slot === undefined) return undefined;
    const reason = heldBackBy(this.#runtime.engine, slot);
    return Object.assign(servedTimer(this.#runtime, slot), reason !== undefined && { heldBackBy: reason });
  }

  timers(query: TimersQuery): Promise<Page<ServedTimer>> {
    return pageOfTimers(this.#runtime, query);
  }

  /** Finished occurrences, newest first. `limit` is from 1 to 1,000, and `before` the `next` of the previous page. */
  async history(
    key: TenantName,
    query: { readonly limit: number; readonly before?: string | undefined },
  ): Promise<Page<HistoryEntry>> {
    const slot = this.#slotOf(key);
    const limit = readCount(query.limit, "limit", 1, itemsMax);
    const below = query.before === undefined ? undefined : readRowNumber(query.before);
    const page = new PageBuilder<HistoryEntry>(limit, pageBytesMax);
    let last = 0;
    // One more than the limit shows whether there is another page.
    for await (const { entry, row } of historyOf(this.#runtime, slot, { ...always, limit: limit + 1 }, below)) {
      if (!page.add(entry)) return { items: page.take(), next: String(last) };
      last = row;
    }
    return { items: page.take(), next: undefined };
  }

  /** Carries out an operation on a timer or run. Rejects as `implementations.ts` does. */
  async ask<Name extends OneOperation>(
    name: Name,
    key: TenantName | RunKey,
    input?: InputOn<Name>,
  ): Promise<OutputOf<Name>> {
    // The id is that of a timer of this tenant, so others cannot be reached.
    if ("name" in key) {
      const carry = async () => carryOut(this.#runtime, name, { ...input, id: this.#idOf(key) } as InputOf<Name>);
      const { messages }: Operation = operations[name];
      return messages === undefined ? carry() : this.#inTurn(key, carry);
    }
    const { runId, tenant } = key;
    const run = this.#runtime.engine.data.runs.get(parseRunId(runId) ?? 0);
    if (run !== undefined && !this.#isOf(run, tenant)) throw unknownRun(runId);
    try {
      return await carryOut(this.#runtime, name, { ...input, runId } as InputOf<Name>);
    } catch (error) {
      // The hint of the original error names runs of other tenants.
      throw isKronError(error, "KRON_RUN_NOT_FOUND") ? unknownRun(runId) : error;
    }
  }

  /** Makes jobs of a tenant, all or none, as `job.enqueue` does. */
  enqueue(tenant: Tenant, jobs: readonly object[]): Promise<readonly ScheduleResult[]> {
    return enqueueJobs(this.#runtime.engine, tenant, jobs);
  }

  /** Runs in the order in which they were made. That is the order of their ids, so the cursor is an id. */
  async runs({ tenant, name, state, limit, cursor }: RunsQuery): Promise<Page<ServedRun>> {
    const { data } = this.#runtime.engine;
    const max = readCount(limit, "limit", 1, itemsMax);
    const after = cursor === undefined ? 0 : parseRunId(cursor);
    if (after === undefined) throw optionError("cursor", "Expected cursor to be the next of an earlier page");
    const slot = name === undefined ? undefined : this.#slotOf({ tenant: tenant ?? null, name });
    const page = new PageBuilder<ServedRun>(max, pageBytesMax);
    let last: string | undefined;
    const slices = new Slices(this.#runtime.realClock);
    for (const run of slot === undefined ? data.runs.values() : data.runs.ofSlot(slot)) {
      if (slices.isOver) await slices.next();
      if (
        run.state === "finished" ||
        run.id <= after ||
        (state !== undefined && run.state !== state) ||
        !this.#isOf(run, tenant)
      )
        continue;
      const item = servedRun(this.#runtime, run);
      if (!page.add(item)) return { items: page.take(), next: last };
      last = item.runId;
    }
    return { items: page.take(), next: undefined };
  }

  /** A run that has not ended; undefined for all others, including those of other tenants. */
  async run(runId: string, tenant?: Tenant): Promise<ServedRun | undefined> {
    const run = this.#runtime.engine.data.runs.get(parseRunId(runId) ?? 0);
    return run !== undefined && this.#isOf(run, tenant) ? servedRun(this.#runtime, run) : undefined;
  }

  /**
   * The history entry of a run. `id` is that of the run, or the name of a timer: then it is the run that is due or under way, otherwise the
   * latest. Undefined if it has not ended in time.
   */
  async finished(id: string, { tenant, runId, waitMs, signal }: FinishedQuery): Promise<HistoryEntry | undefined> {
    const key = { tenant: tenant ?? null, name: id };
    const slot = this.#find(key);
    if (slot === undefined && parseRunId(id) === undefined) throw notFound(key);
    const awaited = slot === undefined ? { runId: id, tenant } : { timerId: this.#idOf(key), runId };
    const late = new AbortController();
    const cancel = this.#runtime.realClock.wakeAfter(waitMs, () => late.abort());
    try {
      return await runEnd(this.#runtime, awaited, AbortSignal.any([signal, late.signal]));
    } catch (error) {
      if (signal.aborted || late.signal.aborted) return undefined;
      throw error;
    } finally {
      cancel();
    }
  }

  /** Whether a client of `tenant` may know of a run. */
  #isOf(run: Run, tenant: Tenant | undefined): boolean {
    return tenant === undefined || this.#runtime.engine.data.timers.tenantOf(run.slot) === tenant;
  }

  #find({ tenant, name }: TenantName): number | undefined {
    const id = lookupId(tenant, name);
    return id === undefined ? undefined : this.#runtime.engine.data.timers.slotOf(id);
  }

  #slotOf(key: TenantName): number {
    const slot = this.#find(key);
    if (slot === undefined) throw notFound(key);
    return slot;
  }

  #idOf(key: TenantName): string {
    return this.#runtime.engine.data.timers.idOf(this.#slotOf(key)) ?? "";
  }
}

function notFound({ name }: TenantName): KronError {
  return new KronError("KRON_TIMER_NOT_FOUND", `Timer "${name}" is not known`);
}

function unknownRun(runId: string): KronError {
  return new KronError("KRON_RUN_NOT_FOUND", `Run "${runId}" is not known, or has ended`);
}

function readRowNumber(before: string): number {
  if (/^[1-9]\d{0,14}$/.test(before)) return Number(before);
  throw optionError("before", "Expected before to be the next of an earlier page, got something else");
}

// Pages of timers, sorted by tenant and name. No state is kept between two pages. Each page is one walk over all timers, in slices, that
// remembers the first few after the cursor.

const itemsMax = 1_000;
/** A large page ends early, because the process does nothing else while it is written as JSON. */
const pageBytesMax = 1024 * 1024;
/** Larger payloads are left out of lists, unless the client asks for them. */
const payloadBytesMax = 4 * 1024;

/** The timers of a query. */
async function pageOfTimers(runtime: ServedRuntime, query: TimersQuery): Promise<Page<ServedTimer>> {
  const limit = readCount(query.limit, "limit", 1, itemsMax);
  const after = query.cursor === undefined ? undefined : readCursor(query.cursor);
  const { timers } = runtime.engine.data;
  // One more than the limit shows whether there is another page.
  const found: string[] = [];
  await walkTimers(runtime, (slot) => {
    const id = timers.idOf(slot) ?? "";
    const isWanted = (after === undefined || isBefore(after, id)) && fits(runtime, slot, id, query);
    if (isWanted) addToFirst(found, id, limit + 1, isBefore);
  });
  const slices = new Slices(runtime.realClock);
  const page = new PageBuilder<ServedTimer>(limit, pageBytesMax);
  let last = "";
  for (const id of found) {
    if (slices.isOver) await slices.next();
    const slot = timers.slotOf(id);
    // Otherwise the timer was removed meanwhile.
    if (slot !== undefined) {
      const info = listed(servedTimer(runtime, slot), query.payloads);
      if (!page.add(info)) return { items: page.take(), next: writeCursor(last) };
    }
    last = id;
  }
  return { items: page.take(), next: found.length > limit ? writeCursor(last) : undefined };
}

function listed(info: ServedTimer, isWhole = false): ServedTimer {
  if (isWhole || roughBytes(info.payload) <= payloadBytesMax) return info;
  return { ...info, payload: undefined, isPayloadOmitted: true };
}

/** The cursor for the page after the timer `id`. */
function writeCursor(id: string): string {
  return Buffer.from(id).toString("base64url");
}

/** Throws `KRON_OPTION_INVALID` for a string that `writeCursor` cannot have returned. */
function readCursor(cursor: string): string {
  const id = Buffer.from(cursor, "base64url").toString();
  if (id !== "" && writeCursor(id) === cursor) return id;
  throw optionError("cursor", "Expected cursor to be the next of an earlier page, got something else");
}

function fits({ engine: { data, scheduler } }: ServedRuntime, slot: number, id: string, query: TimersQuery): boolean {
  const { tenant, prefix, state, task } = query;
  const key = splitScopedId(id);
  if (tenant !== undefined && key.tenant !== tenant) return false;
  if (prefix !== undefined && !key.name.startsWith(prefix)) return false;
  if (task !== undefined && scheduler.tasks.taskOf(slot) !== task) return false;
  return state === undefined || stateOf(data, slot, scheduler.prospectOf(slot)) === state;
}

/** Names without a tenant first, then by tenant. */
function isBefore(a: string, b: string): boolean {
  const one = splitScopedId(a);
  const other = splitScopedId(b);
  if (one.tenant === other.tenant) return one.name < other.name;
  return (one.tenant ?? "") < (other.tenant ?? "");
}

/** The timer in `slot`, with its fencing token. */
function servedTimer({ engine, history }: ServedRuntime, slot: number): ServedTimer {
  const { data, scheduler } = engine;
  // Added to the view itself: copying it would take longer than everything else here.
  return Object.assign(viewTimer(data, slot, scheduler.prospectOf(slot), history), {
    fencingToken: data.timers.lastToken.get(slot),
  });
}

/** A run that has not ended. */
function servedRun({ engine }: ServedRuntime, run: Run): ServedRun {
  const { data, workforce, scheduler, clock } = engine;
  const lease = workforce.leases.of(run.id);
  const worker = lease === undefined ? undefined : data.workers.get(run.worker);
  const leftMs = lease === undefined ? 0 : lease.renewedMs + (worker?.leaseMs ?? 0) - clock.monotonicMs();
  return Object.assign(viewRun(data, run), {
    task: scheduler.tasks.taskOf(run.slot),
    workerId: worker?.id,
    fencingToken: run.token,
    leaseEndsAtMs: worker === undefined ? undefined : clock.nowMs() + Math.round(leftMs),
    progress: lease?.progress,
    failures: (run.failures ?? []).map(viewFailure),
  });
}
