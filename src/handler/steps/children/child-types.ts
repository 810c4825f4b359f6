import type { JobOptions } from "../../../core/options/job-options.ts";
import type { Checked } from "../../../core/options/storable.ts";
import type { RenameOptions } from "../step-types.ts";

/** A child's options. Kron chooses its ID, and it belongs to one call, so nothing can merge with it or hold it back. */
export type ChildOptions = Omit<JobOptions, "id" | "unique" | "debounce" | "throttle" | "dependsOn">;

/** A task's handle or definition. */
export interface ChildTask<Payload = unknown, Result = unknown> {
  readonly name: string;
  readonly schema: unknown;
  readonly "~types"?: { readonly payload: Payload; readonly result: Result };
}

/** The payload and options of `invoke`. The payload is optional if the task accepts `undefined`. */
export type InvokeArguments<Payload> = undefined extends Payload
  ? [payload?: Checked<Payload>, options?: (ChildOptions & RenameOptions) | undefined]
  : [payload: Checked<Payload>, options?: (ChildOptions & RenameOptions) | undefined];

/** One child in an `invokeMany` that names the task. */
export type ChildInput<Payload> = ChildOptions & { readonly payload: Checked<Payload>; readonly task?: undefined };

/** The children of an `invokeMany` that names no task. Each is checked against its own. */
export type MixedChildren<Tasks extends ChildTasks> = {
  readonly [Index in keyof Tasks]: { readonly task: Tasks[Index] } & ChildOptions &
    (undefined extends ChildPayload<Tasks[Index]>
      ? { readonly payload?: Checked<ChildPayload<Tasks[Index]>> }
      : { readonly payload: Checked<ChildPayload<Tasks[Index]>> });
};

/** The empty tuple makes the compiler infer a type for each position. */
export type ChildTasks = readonly (string | ChildTask)[] | readonly [];

export type ChildResult<Task> = Task extends ChildTask<unknown, infer Result> ? Result : unknown;

type ChildPayload<Task> = Task extends ChildTask<infer Payload> ? Payload : unknown;
