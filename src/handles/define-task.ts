/** `defineTask`, and the types that carry a task's payload and result through `Kron`, `Client`, and `Worker`. */

import {
  parseSchemaOption,
  type SchemaInput,
  type SchemaOutput,
  type StandardSchema,
} from "../core/model/payload-schema.ts";
import { type CostOf, type GroupOf, parseCostOption, parseGroupOption } from "../core/options/derived-options.ts";
import type { JobOptions } from "../core/options/job-options.ts";
import { validateOptions } from "../core/options/option-parser.ts";
import type { Checked } from "../core/options/storable.ts";
import { parseTaskName } from "../core/options/target-options.ts";
import type { ScheduleOptions } from "../core/options/timer-options.ts";
import type { Received } from "../handler/received.ts";
import type { Callback } from "../handler/run-context.ts";
import { withCallerStack } from "../system/caller-stack.ts";
import type { EnqueuedJob } from "./finished.ts";

/** A task without its handler. You enqueue a `Payload`, the handler receives it as `Parsed`, and returns a `Result`. */
export interface TaskDefinition<Payload = unknown, Result = unknown, Parsed = unknown> {
  /** The name that the task's jobs and timers are stored with. */
  readonly name: string;
  /** The payload's schema, if the task has one. */
  readonly schema: StandardSchema | undefined;
  /** Derives a job's group from its payload. See `TaskOptions.group`. */
  readonly group?: GroupOf<never> | undefined;
  /** Derives a job's cost from its payload. See `TaskOptions.cost`. */
  readonly cost?: CostOf<never> | undefined;
  /** Only for type inference. It's never set. */
  readonly "~types"?: { readonly payload: Payload; readonly result: Result; readonly parsed: Parsed };
}

const optionNames: ReadonlySet<string> = new Set(["schema", "group", "cost"]);

/**
 * Describes a task without its handler, so that producers get its types without importing the code that runs it. Pass
 * the definition to `task`, `enqueue`, `enqueueMany`, or `schedule` in place of a name. With a `schema`, both sides
 * validate the payload. With `group`, the caller derives each job's group. The second type argument is the result's type.
 *
 * @throws `KRON_OPTION_INVALID`
 * @example
 * ```ts
 * const resize = defineTask<{ url: string }, { bytes: number }>("resize");
 * const job = await client.enqueue(resize, { url: "https://example.org/cat.png" });
 * const { bytes } = await job.result();
 * ```
 */
export function defineTask<Schema extends StandardSchema, Result = unknown>(
  name: string,
  options: {
    readonly schema: Schema;
    readonly group?: GroupOf<SchemaOutput<Schema>> | undefined;
    readonly cost?: CostOf<SchemaOutput<Schema>> | undefined;
  },
): TaskDefinition<SchemaInput<Schema>, Result, SchemaOutput<Schema>>;
/** Describes a task that has no schema. Pass the types of its payload and result. */
export function defineTask<Payload = unknown, Result = unknown>(
  name: string,
  options?: { readonly group?: GroupOf<Payload> | undefined; readonly cost?: CostOf<Payload> | undefined },
): TaskDefinition<Payload, Result, Received<Payload>>;
/** Implements both signatures. */
export function defineTask(name: string, options: object = {}): TaskDefinition {
  try {
    const { schema, group, cost } = validateOptions(options, "the defineTask() options", "", optionNames);
    return Object.freeze({
      name: parseTaskName(name, "the task name"),
      schema: schema === undefined ? undefined : parseSchemaOption(schema),
      group: parseGroupOption(group),
      cost: parseCostOption(cost),
    });
  } catch (error) {
    throw withCallerStack(error, defineTask);
  }
}

/**
 * A definition's handler. It must return the `Declared` result if there is one, and otherwise its `Result` is inferred.
 */
export type DefinedCallback<Parsed, Declared, Result = unknown, Cursor = unknown> = unknown extends Declared
  ? Callback<Parsed, Result, Cursor>
  : Callback<Parsed, NoInfer<Declared>, Cursor>;

/** The payload and options of a typed `enqueue`. The payload is optional if the task accepts `undefined`. */
export type EnqueueArguments<Payload, Options = JobOptions> = undefined extends Payload
  ? [payload?: Checked<Payload>, options?: Options | undefined]
  : [payload: Checked<Payload>, options?: Options | undefined];

/** The options for a task's own `enqueue`, which can't name another task. */
export type TaskJobOptions = Omit<JobOptions, "onDead">;

/** One job in a task's `enqueueMany`: its `payload`, and any of `enqueue`'s options. */
export type TaskJobInput<Payload> = TaskJobOptions & { readonly payload: Checked<Payload> };

/** One job in `enqueueMany`: a task's name or definition, its `payload`, and any of `enqueue`'s options. */
export type JobInput<Task = string> = { readonly task: Task } & JobOptions &
  (undefined extends PayloadOf<Task>
    ? { readonly payload?: Checked<PayloadOf<Task>> }
    : { readonly payload: Checked<PayloadOf<Task>> });

/** The argument of `enqueueMany`, in which each job is checked against its own task. */
export type JobInputs<Tasks extends TaskList> = { readonly [Index in keyof Tasks]: JobInput<Tasks[Index]> };

/** The result of `enqueueMany`. */
export type EnqueuedJobs<Tasks extends TaskList> = {
  readonly [Index in keyof Tasks]: EnqueuedJob<Received<ResultOf<Tasks[Index]>>>;
};

/** The task of each job in a batch. The empty tuple makes the compiler infer a type for each position. */
export type TaskList = readonly (string | TaskDefinition)[] | readonly [];

/** Options for a task's `schedule`: the usual timer options, with `payload` required if the task needs one. */
export type TaskTimerOptions<Payload> = ScheduleOptions<Payload> & {
  readonly [Other in "module" | "command" | "http"]?: undefined;
} & (undefined extends Payload ? unknown : { readonly payload: Payload });

/** Options for `schedule` with a definition as the `task`. */
export type DefinedTimerOptions<Task> = { readonly task: Task } & WithoutTask<TaskTimerOptions<PayloadOf<Task>>>;

/** What a definition's jobs are enqueued with. */
export type PayloadOf<Task> = Task extends TaskDefinition<infer Payload> ? Payload : unknown;

/** What a definition's handler returns. */
export type ResultOf<Task> = Task extends TaskDefinition<unknown, infer Result> ? Result : unknown;

type WithoutTask<Options> = Options extends unknown ? Omit<Options, "task"> : never;
