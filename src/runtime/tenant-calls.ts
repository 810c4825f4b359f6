/** The calls of `Kron` for the timers of one tenant. In the log their ids consist of the tenant and the name. */

import {
  type EnqueuedJob,
  type FinishedOptions,
  type RunResult,
  readRunId,
  type TriggeredRun,
  withFinished,
} from "../api/finished.ts";
import { KronError } from "../core/errors.ts";
import type { Job } from "../core/options/job-options.ts";
import { lookupId, splitScopedId } from "../core/tenant.ts";
import type { HistoryEntry, RunView, TimerView } from "../core/views.ts";
import type { ChangeResult, ScheduleResult } from "../engine/commands.ts";
import type { RetryResult, RunCancelResult } from "../engine/run-commands.ts";
import type { HistoryQuery } from "../engine/views.ts";
import type { Callback } from "../runners/callback-context.ts";
import { withCallerStacks } from "../system/caller-stack.ts";
import { readId } from "./call-arguments.ts";
import type { WithinTransaction } from "./outbox.ts";
import type { Runtime } from "./runtime.ts";
import type { Transaction } from "./transactions.ts";

/** The calls of `Kron` that accept any id of the log. */
interface AnyTimers {
  cancel(id: string, options?: object): Promise<ChangeResult>;
  pause(id: string): Promise<ChangeResult>;
  resume(id: string, options?: object): Promise<ChangeResult>;
  trigger(id: string, options?: object): Promise<TriggeredRun>;
  finished(id: string, options?: FinishedOptions): Promise<RunResult>;
  retry(id: string): Promise<RetryResult>;
  status(id: string): Promise<TimerView | undefined>;
  history(id: string, query?: HistoryQuery): Promise<HistoryEntry[]>;
  nextRuns(id: string, count?: number): Promise<number[]>;
}

/** The parts that these calls need. */
interface TenantParts {
  schedule(id: string, options: object, callback?: Callback): Promise<ScheduleResult>;
  enqueue(first: string | readonly Job[], more: readonly unknown[]): Promise<EnqueuedJob | readonly EnqueuedJob[]>;
  within(transaction: Transaction): WithinTransaction;
  ask<Answer>(question: (runtime: Runtime) => Promise<Answer>): Promise<Answer>;
  read<Answer>(question: (timers: Pick<Runtime, "runs" | "list">) => Promise<Answer>): Promise<Answer>;
}

/** Adds the tenant to arguments, and removes it from results. */
export class TenantCalls {
  static {
    withCallerStacks(TenantCalls.prototype);
  }

  readonly #tenant: string;
  readonly #all: AnyTimers;
  readonly #parts: TenantParts;

  constructor(tenant: string, all: AnyTimers, parts: TenantParts) {
    this.#tenant = tenant;
    this.#all = all;
    this.#parts = parts;
  }

  async schedule(id: string, options: object, callback?: Callback): Promise<ScheduleResult> {
    return named(await this.#parts.schedule(id, options, callback));
  }

  async enqueue(first: string | readonly Job[], ...more: unknown[]): Promise<EnqueuedJob | readonly EnqueuedJob[]> {
    const made = await this.#parts.enqueue(first, more);
    return "timerId" in made ? namedRun(made) : made.map(namedRun);
  }

  within(transaction: Transaction): WithinTransaction {
    return this.#parts.within(transaction);
  }

  async cancel(id: string, options?: object): Promise<ChangeResult> {
    return named(await this.#all.cancel(this.#idOf(id), options));
  }

  async unschedule(id: string): Promise<ChangeResult> {
    return this.cancel(id);
  }

  async pause(id: string): Promise<ChangeResult> {
    return named(await this.#all.pause(this.#idOf(id)));
  }

  async resume(id: string, options?: object): Promise<ChangeResult> {
    return named(await this.#all.resume(this.#idOf(id), options));
  }

  async trigger(id: string, options?: object): Promise<TriggeredRun> {
    return namedRun(await this.#all.trigger(this.#idOf(id), options));
  }

  async finished(id: string, options?: FinishedOptions): Promise<RunResult> {
    return this.#all.finished(this.#idOf(id), options);
  }

  async cancelRun(runId: string): Promise<RunCancelResult> {
    const wanted = readRunId(runId);
    const isOwn = (await this.runs()).some((run) => run.runId === wanted);
    if (!isOwn) {
      throw new KronError("KRON_RUN_NOT_FOUND", `Run "${wanted}" is not known, or has ended`, {
        hint: "`runs()` gives the runs of the tenant that have not ended",
      });
    }
    return named(await this.#parts.ask((runtime) => runtime.ask("run.cancel", { runId: wanted }, this.#tenant)));
  }

  async retry(id: string): Promise<RetryResult> {
    return named(await this.#all.retry(this.#idOf(id)));
  }

  async runs(id?: string): Promise<RunView[]> {
    const timerId = id === undefined ? undefined : this.#idOf(id);
    return (await this.#parts.read((runtime) => runtime.runs(timerId, this.#tenant))).map(named);
  }

  async status(id: string): Promise<TimerView | undefined> {
    const timer = await this.#all.status(this.#idOf(id));
    return timer && { ...timer, id };
  }

  async list(): Promise<TimerView[]> {
    const timers = await this.#parts.read((runtime) => runtime.list(this.#tenant));
    return timers.map((timer) => ({ ...timer, id: splitScopedId(timer.id).name }));
  }

  async history(id: string, query?: HistoryQuery): Promise<HistoryEntry[]> {
    return (await this.#all.history(this.#idOf(id), query)).map(named);
  }

  async nextRuns(id: string, count?: number): Promise<number[]> {
    return this.#all.nextRuns(this.#idOf(id), count);
  }

  /** Throws `KRON_ID_INVALID` if it is not a string. */
  #idOf(name: unknown): string {
    // Something that cannot be a name is not found, as no timer has an empty id.
    return lookupId(this.#tenant, readId(name)) ?? "";
  }
}

/** The same result, with the name of the timer within its tenant. */
function named<Result extends { readonly timerId: string }>(result: Result): Result {
  return { ...result, timerId: splitScopedId(result.timerId).name };
}

function namedRun<Result extends EnqueuedJob | TriggeredRun>(run: Result): Result {
  return withFinished(named(run), run.finished);
}
