/** Queues, tasks, and their jobs: the implementation behind `kron.queue`, `kron.task`, and `kron.enqueue`. */

import type { EnqueuedJob, FinishedOptions, RunResult } from "../api/contract/finished.ts";
import type { Jobs } from "../api/contract/job-handle.ts";
import type { KronSettings } from "../config/kron-options.ts";
import { parsePayload } from "../core/model/payload-schema.ts";
import {
  type EnqueueCall,
  type JobOptions,
  parseEnqueueCall,
  parseTaskArguments,
  parseTaskOptions,
  type TaskSettings,
} from "../core/options/job-options.ts";
import { parseScheduleOptions, type ScheduleOptions } from "../core/options/options.ts";
import { parseQueueName, parseQueueOptions, QueueDefinitions } from "../core/options/queue-options.ts";
import type { Storable } from "../core/options/storable.ts";
import { decodeValue } from "../core/values/encoded-value.ts";
import type { ScheduleResult } from "../engine/commands/commands.ts";
import { parseJobRegistration } from "../engine/commands/jobs.ts";
import type { Registration } from "../engine/commands/registration.ts";
import type { Recurrences } from "../engine/scheduling/recurrences.ts";
import { isKronError, KronError } from "../primitives/errors.ts";
import { withSchema } from "../runners/callback.ts";
import type { Callback } from "../runners/callback-context.ts";
import { withMiddleware } from "../runners/middleware.ts";
import type { Received } from "../runners/received.ts";
import { extractRetryWhen } from "../runners/retry-when.ts";
import { isThenable } from "../system/waiting.ts";
import type { Transaction } from "./modes/outbox.ts";
import type { Runtime, TaskHandler } from "./runtime.ts";

/** A task returned by `kron.task`. Use it to enqueue jobs and schedule timers with a typed payload and result. */
export interface Task<Payload = unknown, Result = unknown> {
  readonly name: string;
  /** Enqueues a job, and resolves once it's durable: `await remind.enqueue({ to: "ada" }, { id: "remind:ada" })`. */
  readonly enqueue: Enqueue<Payload, Result>;
  /** Like `kron.jobs`, for this task's jobs only, with typed payloads and results. */
  readonly jobs: Jobs<Received<Payload>, Result>;
  /** Like `kron.schedule`, for this task. */
  schedule(id: string, options: TaskTimerOptions<Payload>): Promise<ScheduleResult>;
  /** Like `kron.finished`, with a typed result. */
  finished(id: string, options?: FinishedOptions): Promise<RunResult<Result>>;
  /** Like `kron.within`: `await remind.within(tx).enqueue({ to: "ada" })`. */
  within(transaction: Transaction): Pick<Task<Payload, Result>, "enqueue" | "schedule">;
}

/** A task's `enqueue` method. The payload is optional if the task accepts `undefined`. */
type Enqueue<Payload, Result> = undefined extends Payload
  ? (payload?: Checked<Payload>, options?: JobOptions) => Promise<EnqueuedJob<Result>>
  : (payload: Checked<Payload>, options?: JobOptions) => Promise<EnqueuedJob<Result>>;

/** Resolves to just `Payload` if it can be stored, which keeps editor tooltips readable. */
type Checked<Payload> = [Payload] extends [Storable<Payload>] ? Payload : Payload & Storable<Payload>;

/** Options for a task's `schedule`: the usual timer options, with `payload` required if the task needs one. */
export type TaskTimerOptions<Payload> = ScheduleOptions<Payload> & {
  readonly [Other in "module" | "command" | "http"]?: undefined;
} & (undefined extends Payload ? unknown : { readonly payload: Payload });

type TaskRuntime = Pick<Runtime, "queue" | "task">;

/** An app's queues and tasks. */
export class Tasks {
  readonly queues = new QueueDefinitions();
  readonly #tasks = new Map<string, TaskHandler & TaskSettings>();
  readonly #settings: Pick<KronSettings, "clock" | "random" | "middleware">;
  readonly #recurrences: Recurrences;

  constructor(settings: Pick<KronSettings, "clock" | "random" | "middleware">, recurrences: Recurrences) {
    this.#settings = settings;
    this.#recurrences = recurrences;
  }

  /** Registers all queues and tasks with a runtime. */
  registerWith(runtime: TaskRuntime): void {
    for (const declaration of this.queues.declarations) runtime.queue(declaration);
    for (const [name, task] of this.#tasks) runtime.task(name, task);
  }

  /**
   * Returns a queue's validated name. With `options`, also defines the queue, and declares it to `runtime` if there is one. Throws as `add`
   * does.
   */
  addQueue(name: unknown, options: unknown, runtime: TaskRuntime | undefined): string {
    const queue = parseQueueName(name);
    if (options === undefined) {
      this.queues.ensureRegistered(queue);
      return queue;
    }
    const settings = parseQueueOptions(options);
    const { options: defaults } = extractRetryWhen(settings.defaults, () => undefined);
    parseScheduleOptions("queue", { ...defaults, task: queue, after: 0 }, () => undefined);
    const declaration = this.queues.define(queue, settings);
    runtime?.queue(declaration);
    return queue;
  }

  /**
   * Adds a task from `[callback]` or `[options, callback]`, registers it with `runtime` if there is one, and returns its name. Throws
   * `KRON_OPTION_INVALID`, or any error that a timer's options can cause.
   */
  add(name: unknown, args: readonly unknown[], runtime: TaskRuntime | undefined): string {
    try {
      return this.#add(name, args, runtime);
    } catch (error) {
      throw withHint(error, 'Define each task once, as in kron.task("remind", async ({ payload }) => { … })');
    }
  }

  #add(name: unknown, args: readonly unknown[], runtime: TaskRuntime | undefined): string {
    const { task, options, callback } = parseTaskArguments(name, args, this.#tasks);
    const settings = parseTaskOptions(options);
    const withDefaults = this.queues.withDefaults(task, settings.placement, settings.attempts);
    const handler = withMiddleware(this.#settings.middleware, callback as Callback);
    const { options: defaults, callback: withRetry } = extractRetryWhen(withDefaults, handler);
    // Validate them as timer options now, so that errors point at this call.
    parseScheduleOptions("task", { ...defaults, task, after: 0 }, () => undefined);
    const entry = { ...settings, defaults, callback: withSchema(settings.schema, task, withRetry) };
    const declaration = this.queues.addTask(task, settings.placement);
    this.#tasks.set(task, entry);
    if (declaration !== undefined) runtime?.queue(declaration);
    runtime?.task(task, entry);
    return task;
  }

  /** Whether any task has a payload schema. */
  get hasSchemas(): boolean {
    return [...this.#tasks.values()].some(({ schema }) => schema !== undefined);
  }

  /**
   * Validates a payload against its task's schema, returning a promise only if the schema is async. Throws or rejects with
   * `KRON_PAYLOAD_INVALID`. The parsed value may not be plain data, so it's discarded, and each run parses the payload again.
   */
  check({
    definition: { target },
    payload,
  }: Pick<Registration, "definition" | "payload">): Promise<unknown> | undefined {
    const schema = target.kind === "task" ? this.#tasks.get(target.task)?.schema : undefined;
    if (target.kind !== "task" || schema === undefined) return undefined;
    const parsed = parsePayload(schema, decodeValue(payload), target.task);
    return isThenable(parsed) ? Promise.resolve(parsed) : undefined;
  }

  /** Calls `check` for each job in turn, starting at index `from`. */
  checkAll(jobs: readonly Registration[], from = 0): Promise<unknown> | undefined {
    for (let index = from; index < jobs.length; index++) {
      const checking = this.check(jobs[index] as Registration);
      if (checking !== undefined) return checking.then(() => this.checkAll(jobs, index + 1));
    }
    return undefined;
  }

  /** Validates `enqueue`'s arguments. Throws the same errors as `schedule`. */
  parseJobs(call: EnqueueCall): Registration[] {
    const { clock, random } = this.#settings;
    try {
      const jobs = parseEnqueueCall(call, random);
      return jobs.map((job) => parseJobRegistration(job.id, job.options, this.#recurrences, clock.nowMs()));
    } catch (error) {
      const example =
        "jobs" in call
          ? 'enqueueMany([{ task: "remind", payload: { to: "ada" } }])'
          : 'enqueue("remind", { to: "ada" })';
      throw withHint(error, `For example: kron.${example}`);
    }
  }
}

/** Adds a hint to a `KronError` that doesn't have one. */
function withHint(error: unknown, hint: string): unknown {
  if (!isKronError(error) || error.hint !== undefined) return error;
  return new KronError(error.code, error.message, { hint, details: error.details, cause: error.cause });
}
