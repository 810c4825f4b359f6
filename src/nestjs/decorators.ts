/** The method decorators. They only record their arguments, which are validated when the app bootstraps. */

import type { KronEvents } from "../contract/events/events.ts";
import type { TaskOptions } from "../core/options/job-options.ts";
import { optionError, parseBoolean, validateOptions } from "../core/options/option-parser.ts";
import type { TargetOptions } from "../core/options/target-options.ts";
import type { TimerOptions } from "../core/options/timer-options.ts";
import type { DurationInput } from "../core/time/duration.ts";
import type { BatchHandler, BatchOptions } from "../handler/batch.ts";
import type { DefinedCallback, TaskDefinition } from "../handles/define-task.ts";
import { describe } from "../primitives/describe.ts";
import { isPlainObject } from "../primitives/guards.ts";

/** A decorator for a provider's or controller's method, which must be assignable to `Method`. */
export type HandlerDecorator<Method> = (
  prototype: object,
  method: string,
  descriptor: { readonly value?: Method },
) => void;

/** The options for `@Cron` and `@Interval`. */
export interface DecoratedTimerOptions
  extends Omit<TimerOptions, "cron" | "every" | "after" | "at" | keyof TargetOptions> {
  /** The timer's ID. Defaults to `Class.method`, so set it if the timer's history and pause should survive a rename. */
  readonly name?: string | undefined;
  /** The queue whose limits and defaults it shares. */
  readonly queue?: string | undefined;
  /** Acts as if the decorator weren't there. Defaults to false. */
  readonly disabled?: boolean | undefined;
}

/** The options for `@Task`. */
export interface DecoratedTaskOptions<Payload = never> extends TaskOptions<Payload> {
  /** Makes the method a `BatchHandler`, which receives several jobs at once. See `batch`. */
  readonly batch?: BatchOptions | undefined;
}

/** Limits `@OnKronEvent` to the events that have these properties. */
export interface KronEventFilter {
  readonly task?: string | undefined;
  readonly queue?: string | undefined;
}

/** What one decorator declares. */
export type Declaration =
  | { readonly kind: "task"; readonly task: string | TaskDefinition; readonly options: DecoratedTaskOptions }
  | { readonly kind: "timer"; readonly options: DecoratedTimerOptions & Pick<TimerOptions, "cron" | "every"> }
  | { readonly kind: "listener"; readonly event: keyof KronEvents; readonly filter: KronEventFilter };

/** By prototype and method name, rather than by function, which a decorator such as `@Transactional` replaces. */
const declarations = new WeakMap<object, Map<string, readonly Declaration[]>>();

/**
 * Makes a method the handler of a task, as `kron.task` does. It receives the `RunContext`. With a definition from
 * `defineTask`, the compiler checks the method's payload and result.
 */
export function Task<Payload, Result, Parsed>(
  definition: TaskDefinition<Payload, Result, Parsed>,
  options?: Omit<TaskOptions<Parsed>, "schema">,
): <Cursor>(
  prototype: object,
  method: string,
  descriptor: { readonly value?: DefinedCallback<Parsed, Result, unknown, Cursor> },
) => void;
/** With `batch`, the method receives several jobs. */
export function Task<Payload, Result, Parsed>(
  definition: TaskDefinition<Payload, Result, Parsed>,
  options: Omit<DecoratedTaskOptions<Parsed>, "schema"> & { readonly batch: BatchOptions },
): HandlerDecorator<BatchHandler<Parsed, Result>>;
/** With a name, the method declares its own types. */
export function Task(
  name: string,
  options?: DecoratedTaskOptions,
): HandlerDecorator<(context: never, call: never) => unknown>;
export function Task(task: string | TaskDefinition, options: DecoratedTaskOptions = {}): HandlerDecorator<unknown> {
  return createDecorator({ kind: "task", task, options });
}

/**
 * Runs a method on a [cron schedule](docs/reference/cron.md), in one process at a time. It receives the `RunContext`.
 * The time zone defaults to the module's `timezone`, or to UTC.
 */
export function Cron(cron: string, options: DecoratedTimerOptions = {}): HandlerDecorator<(context: never) => unknown> {
  return createTimerDecorator({ cron }, options);
}

/**
 * Like `@Cron`, at a fixed rate, such as `"5m"` or a number of milliseconds. `overlap` defaults to `"skip"`. Pass
 * `"delay"` to count from the end of each run instead. With `starts` and `timezone`, it's a calendar interval, such as
 * `"2w"` or `"1mo"`.
 */
export function Interval(
  every: DurationInput,
  options: DecoratedTimerOptions = {},
): HandlerDecorator<(context: never) => unknown> {
  return createTimerDecorator({ every, overlap: "skip" }, options);
}

/**
 * Calls a method for each [event](docs/guide/events.md), in every process. If it throws or rejects, the error is
 * logged.
 */
export function OnKronEvent<Name extends keyof KronEvents & string>(
  event: Name,
  filter: KronEventFilter = {},
): HandlerDecorator<(event: KronEvents[Name][0]) => unknown> {
  validateOptions(filter, "the event filter", "", new Set(["task", "queue"]));
  return createDecorator({ kind: "listener", event, filter });
}

/** Returns an object's declarations by method, including inherited ones. A subclass's decorators replace its base's. */
export function declarationsOf(instance: unknown): ReadonlyMap<string, readonly Declaration[]> {
  if (typeof instance !== "object" || instance === null) return new Map();
  return new Map([...declarationsOf(Object.getPrototypeOf(instance)), ...(declarations.get(instance) ?? [])]);
}

function createTimerDecorator(schedule: TimerOptions, options: DecoratedTimerOptions): HandlerDecorator<unknown> {
  if (!isPlainObject(options as unknown)) {
    const hint = 'The name goes in the options, as in @Interval("5m", { name: "sync" })';
    throw optionError("options", `Expected the options to be a plain object, got ${describe(options)}`, hint);
  }

  const { disabled = false, ...others } = options;
  if (parseBoolean(disabled, "disabled")) return createDecorator();
  return createDecorator({ kind: "timer", options: { ...schedule, ...others } });
}

function createDecorator(...added: readonly Declaration[]): HandlerDecorator<unknown> {
  return (prototype, method, descriptor) => {
    if (typeof prototype === "function" || typeof descriptor?.value !== "function")
      throw optionError("method", `Expected to decorate an instance method, got ${describe(method ?? prototype)}`);

    const byMethod = declarations.get(prototype) ?? new Map<string, readonly Declaration[]>();
    byMethod.set(method, [...(byMethod.get(method) ?? []), ...added]);
    declarations.set(prototype, byMethod);
  };
}
