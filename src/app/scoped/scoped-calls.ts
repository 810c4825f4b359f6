/** The calls that a `Kron` shares with its tasks' handles and its tenants. Each one is told whose it is. */

import { stoppedError } from "../../attach/shutdown-errors.ts";
import { withActiveTrace } from "../../attempts/tracing.ts";
import type { KronSettings } from "../../config/kron-options.ts";
import { extractCallback, withDefaultZone } from "../../config/schedule-call.ts";
import { type PauseAllOptions, parsePauseOptions } from "../../contract/params.ts";
import { type ScheduleResult, toEnqueueResult } from "../../contract/results/change-results.ts";
import type { PauseResult } from "../../contract/results/results.ts";
import { scopeToTenant, type Tenant } from "../../core/model/ids.ts";
import type { StandardSchema } from "../../core/model/payload-schema.ts";
import { type EnqueueCall, resolveTask } from "../../core/options/job-options.ts";
import { optionError } from "../../core/options/option-parser.ts";
import { parseRegistration, type Registration } from "../../engine/commands/registration.ts";
import type { Recurrences } from "../../engine/scheduling/recurrences.ts";
import type { Callback } from "../../handler/run-context.ts";
import { type EnqueuedJob, requireOwnJob, toEnqueuedJob } from "../../handles/finished.ts";
import { createJobsHandle, type Jobs } from "../../handles/job-handle.ts";
import { createQueueHandle, type Queue, type QueueCaller } from "../../handles/queue-handle.ts";
import { withSignposts } from "../../handles/signposts.ts";
import type { RawOptions } from "../../primitives/guards.ts";
import { withCallerStacks } from "../../system/caller-stack.ts";
import { requireTargetSupport } from "../../system/process/bun.ts";
import { checkCallback } from "../call-arguments.ts";
import type { ScheduleCall } from "../calls.ts";
import type { Parts } from "../configuration.ts";
import type { Caller, JobResult, WithinTransaction } from "../outbox/outbox.ts";
import type { Transaction } from "../outbox/transaction.ts";
import type { Tasks } from "../tasks.ts";
import { TenantCalls } from "../tenant-calls.ts";

export class ScopedCalls {
  /** The jobs without a tenant. */
  readonly jobs: Jobs;
  readonly #tasks: Tasks;
  readonly #recurrences: Recurrences;
  readonly #currentParts: () => Parts;
  readonly #currentMiddleware = () => this.#settings.middleware;

  constructor(tasks: Tasks, recurrences: Recurrences, currentParts: () => Parts) {
    this.#tasks = tasks;
    this.#recurrences = recurrences;
    this.#currentParts = currentParts;
    this.jobs = createJobsHandle(this.forTenant(null));
  }

  get parts(): Parts {
    return this.#currentParts();
  }

  get #settings(): KronSettings {
    return this.parts.lifecycle.settings;
  }

  forTenant(tenant: Tenant): TenantCalls {
    return new TenantCalls(tenant, () => ({ calls: this.parts.calls, tasks: this.#tasks, settings: this.#settings }));
  }

  schedule({ tenant, isFromTask }: Caller, id: string, options: object, callback?: Callback): Promise<ScheduleResult> {
    try {
      const { options: named, schema } = resolveTask(options, this.#tasks.find);
      const extracted = extractCallback(named, callback, this.#currentMiddleware);
      const withZone = withDefaultZone(extracted.options, this.#settings.timezone);
      this.parts.warnings.checkZone(id, withZone);

      const isDeclared = this.parts.lifecycle.isDeclaring;
      const { clock } = this.#settings;
      const parsed = parseRegistration(id, withZone, this.#recurrences, clock.nowMs(), isDeclared, clock.monotonicMs());
      const registration = withActiveTrace(scopeToTenant(tenant, isFromTask ? { ...parsed, isFromTask } : parsed));

      const checked = checkCallback(registration, extracted.callback);
      return this.#register(registration, checked, schema, {
        options: withZone as RawOptions,
        fn: callback ?? (options as RawOptions).fn,
      });
    } catch (error) {
      return Promise.reject(error);
    }
  }

  #register(
    registration: Registration,
    callback: Callback | undefined,
    schema: StandardSchema | undefined,
    given: ScheduleCall,
  ): Promise<ScheduleResult> {
    if (this.parts.lifecycle.state === "stopped") throw stoppedError();
    requireTargetSupport(registration.definition.target);

    if (callback === undefined) this.parts.warnings.checkTarget(registration);
    else if (this.parts.lifecycle.publicState === "running") this.parts.warnings.checkCallback(registration);
    return this.parts.calls.schedule(registration, callback, this.#tasks.check(registration, schema), given);
  }

  enqueue(caller: Caller & { readonly tenant: null }, call: EnqueueCall): Promise<EnqueuedJob> {
    return this.#enqueue(caller, call, this.#onJobEnqueued);
  }

  /** `jobs` is the caller's tenant's handle, if it already has one. */
  enqueueMany(caller: Caller, call: EnqueueCall, jobs?: Jobs): Promise<readonly EnqueuedJob[]> {
    return this.#enqueue(caller, call, (results) => this.toJobs(results, caller.tenant, jobs));
  }

  /** Not async, because thousands of calls may be pending, and every garbage collection would copy their frames. */
  #enqueue<Enqueued>(
    caller: Caller,
    call: EnqueueCall,
    onEnqueued: (results: readonly JobResult[]) => Enqueued,
  ): Promise<Enqueued> {
    try {
      return this.parts.calls.enqueue(call, caller).then(onEnqueued);
    } catch (error) {
      return Promise.reject(error);
    }
  }

  // A field, so that the most common call doesn't have to allocate a closure.
  readonly #onJobEnqueued = (results: readonly JobResult[]) => this.toJobs(results, null)[0] as EnqueuedJob;

  toJobs(results: readonly JobResult[], tenant: Tenant, handle?: Jobs): readonly EnqueuedJob[] {
    const jobs = handle ?? (tenant === null ? this.jobs : createJobsHandle(this.forTenant(tenant)));
    return results.map((result) => this.#toJob(result, tenant, jobs));
  }

  #toJob({ id, action, task }: JobResult, tenant: Tenant, jobs: Jobs): EnqueuedJob {
    if (task === undefined) return toEnqueuedJob(toEnqueueResult({ id, action }), jobs);

    const taskJobs = () => createJobsHandle(this.forTenant(tenant), task);
    return toEnqueuedJob(toEnqueueResult({ id, action }), {
      get: async (name) => requireOwnJob(task, await jobs.get(name)),
      cancel: (name, options) => taskJobs().cancel(name, options),
      finished: (name, options) => taskJobs().finished(name, options),
    });
  }

  within(caller: Caller, transaction: Transaction): WithinTransaction {
    const { outbox } = this.parts;
    if (outbox !== undefined) return withCallerStacks(outbox.within(transaction, caller));

    const hint =
      "On PostgreSQL, use kron.configure({ outbox: process.env.DATABASE_URL }), with the same database as the transaction. " +
      'On SQLite or any other database, use your own outbox table: see "SQLite and other databases" in docs/guide/transactions.md';
    throw optionError("outbox", "within() only works on PostgreSQL, with the outbox or store option", hint);
  }

  queue(tenant: string | undefined, queue: string): Queue {
    const call: QueueCaller = (name, request) => {
      const input = { ...request, tenant };
      const response =
        name === "queue.get" ? this.parts.calls.execute(name, input) : this.parts.calls.changeMany(name, input);
      // The compiler can't resolve an operation's types while its name is generic.
      return response as Promise<never>;
    };
    return withSignposts("queue", createQueueHandle(queue, call));
  }

  async changePause(
    name: "all.pause" | "all.resume",
    tenant: string | undefined,
    options: PauseAllOptions,
  ): Promise<PauseResult> {
    return this.parts.calls.changeMany(name, { ...parsePauseOptions(name, options), tenant });
  }
}
