/** Derives a job's group and cost from its payload. The caller does this, because the log can't store a function. */

import { describe } from "../../primitives/describe.ts";
import { isError, KronError } from "../../primitives/errors.ts";
import type { RawOptions } from "../../primitives/guards.ts";
import { parseGroup } from "../model/group.ts";
import { parsePayload, type StandardSchema } from "../model/payload-schema.ts";
import { optionError } from "./option-parser.ts";
import { parseCost } from "./option-types.ts";

/** Returns the group of a job with this payload, such as its customer's ID. A number is converted to a string. */
export type GroupOf<Payload = unknown> = (payload: Payload) => string | number;

/** Returns how much of a rate a job with this payload uses, such as its tokens. */
export type CostOf<Payload = unknown> = (payload: Payload) => number;

/** What a caller knows about a task, from its definition or from `kron.task`. */
export interface KnownTask {
  readonly schema: StandardSchema | undefined;
  readonly group?: GroupOf<never> | undefined;
  readonly cost?: CostOf<never> | undefined;
  readonly isOrdered?: boolean | undefined;
}

/** Finds a task that this process defines. */
export type FindTask = (name: string) => KnownTask | undefined;

export const derivedOptions = ["group", "cost"] as const;

export type DerivedOption = (typeof derivedOptions)[number];

/** Returns the options that a task has a function for. */
export function optionsDerivedBy(task: Pick<KnownTask, DerivedOption> | undefined): DerivedOption[] {
  return derivedOptions.filter((option) => task?.[option] !== undefined);
}

export interface ChangedWork {
  readonly task: string;
  readonly payload: unknown;
}

/** Validates a task's `group` option. Throws `KRON_OPTION_INVALID`. */
export function parseGroupOption(option: unknown): GroupOf | undefined {
  if (option === undefined) return undefined;
  if (typeof option === "function" && option.constructor.name !== "AsyncFunction") return option as GroupOf;

  const got = typeof option === "function" ? "an async function" : describe(option);
  const hint = "For example, group: (payload) => payload.customerId. Set its limits with groupConcurrency or groupRate";
  throw optionError("group", `Expected group to be a synchronous function, got ${got}`, hint);
}

/** Validates a task's `cost` option. Throws `KRON_OPTION_INVALID`. */
export function parseCostOption(option: unknown): CostOf | undefined {
  const isAsync = typeof option === "function" && option.constructor.name === "AsyncFunction";
  if (option === undefined || (typeof option === "function" && !isAsync)) return option as CostOf | undefined;

  const got = isAsync ? "an async function" : describe(option);
  const hint = "For example, cost: (payload) => payload.tokens, or cost: () => 5";
  throw optionError("cost", `Expected cost to be a synchronous function, got ${got}`, hint);
}

/**
 * Returns the options of a job or timer, with the group and cost that its task derives unless it has its own. Throws
 * `KRON_PAYLOAD_INVALID` or `KRON_OPTION_INVALID`.
 */
export function withDerivedOptions<Options extends RawOptions>(options: Options, task: KnownTask | undefined): Options {
  const grouped = withDerived("group", options, task);

  // The HTTP API only takes whole numbers.
  if (typeof options.cost === "number") return { ...grouped, cost: parseCost(options.cost) };
  return withDerived("cost", grouped, task);
}

/** Returns the options that an update has to derive again: those that it resets, or omits from a new payload. */
export function optionsToDerive(changes: RawOptions): DerivedOption[] {
  const hasPayload = changes.payload !== undefined;
  return derivedOptions.filter((option) => changes[option] === null || (changes[option] === undefined && hasPayload));
}

/** Like `withDerivedOptions`, for an update. `task` and `payload` are what the job or timer will have afterward. */
export function withDerivedChanges(
  changes: RawOptions,
  { task, payload }: ChangedWork,
  findTask: FindTask,
): RawOptions {
  const result = { ...changes };
  for (const option of optionsToDerive(changes)) {
    const value = withDerived<RawOptions>(option, { task, payload }, findTask(task))[option];
    if (value !== undefined) result[option] = value;
  }
  return result;
}

function withDerived<Options extends RawOptions>(option: DerivedOption, options: Options, task?: KnownTask): Options {
  const derive = task?.[option];
  if (task === undefined || derive === undefined || options[option] !== undefined) return options;

  const name = String(options.task);
  const payload = task.schema === undefined ? options.payload : parsePayload(task.schema, options.payload, name);
  if (payload instanceof Promise) {
    payload.catch(() => undefined);
    const message = `Task "${name}" has an async schema, so its ${option} function can't see the parsed payload`;
    throw optionError(option, message, `Pass ${option} along with the payload, or use a synchronous schema`);
  }

  try {
    const value = derive(payload as never);
    if (option === "cost") return { ...options, cost: parseCost(value) };
    return { ...options, group: parseGroup(value, "its result") };
  } catch (cause) {
    const reason = isError(cause) ? cause.message : describe(cause);
    throw new KronError("KRON_PAYLOAD_INVALID", `The ${option} function of task "${name}" failed: ${reason}`, {
      hint: `Make sure that the payload has what the function reads, or pass ${option}`,
      cause,
    });
  }
}
