/**
 * Applies each child's task: its schema, group, and cost. What this process registered wins over a task's definition, as it
 * does for `enqueue`. A module's thread has only the definitions, whose functions can't leave it, so it sends their answers.
 */

import { copyPayload, maxPayloadBytes } from "../../../core/model/payload.ts";
import { parsePayload, type StandardSchema } from "../../../core/model/payload-schema.ts";
import { fromLoggedError, type LoggedError, toLoggedError } from "../../../core/model/runs/logged-error.ts";
import { BatchSize } from "../../../core/options/batch-size.ts";
import {
  type DerivedOption,
  derivedOptions,
  type FindTask,
  type KnownTask,
  withDerivedOptions,
} from "../../../core/options/derived-options.ts";
import { definitionOf, resolveTask } from "../../../core/options/job-options.ts";
import { copyValue } from "../../../core/values/encoded-value.ts";
import type { RawOptions } from "../../../primitives/guards.ts";
import { isThenable } from "../../../system/waiting.ts";
import { withValidationTimeout } from "../../validation-timeout.ts";

/** What one of a definition's functions returned or threw. */
type Answer = { readonly option: DerivedOption } & ({ readonly value: unknown } | { readonly error: LoggedError });

/** A child as its handler listed it, or from `packChildren`. */
type Child = RawOptions & { readonly answers?: readonly Answer[] };

/** Returns the jobs for `run.invoke`, whose tasks are names. Rejects like `enqueueMany`. */
export async function applyTasks(children: readonly Child[], findTask: FindTask): Promise<RawOptions[]> {
  const jobs: RawOptions[] = [];
  for (const { answers = [], ...child } of children) {
    const { options, schema } = resolveTask(child, findTask);
    const job = answers.reduce(withAnswer, options as RawOptions);
    jobs.push(await withValidation(job, findTask(job.task as string)?.schema ?? schema));
  }
  return jobs;
}

/** In a module's thread, returns the children as plain data for `applyTasks`. Rejects like `enqueueMany`. */
export async function packChildren(children: readonly RawOptions[]): Promise<RawOptions[]> {
  const size = new BatchSize();
  const packed: RawOptions[] = [];
  for (const child of children) {
    const definition = definitionOf(child.task);
    const named = await withValidation({ ...child, task: definition?.name ?? child.task }, definition?.schema);

    const { payload, ...options } = { ...named, answers: definition && answersOf(definition, named) } as Child;
    packed.push(size.copyJob(copyValue(options, "options", maxPayloadBytes) as RawOptions, payload));
  }
  return packed;
}

function answersOf({ schema, ...definition }: KnownTask, child: RawOptions): Answer[] {
  const missing = derivedOptions.filter((option) => definition[option] !== undefined && child[option] === undefined);
  return missing.map((option) => {
    try {
      return { option, value: withDerivedOptions(child, { schema, [option]: definition[option] })[option] };
    } catch (error) {
      return { option, error: toLoggedError(error) };
    }
  });
}

function withAnswer(job: RawOptions, answer: Answer): RawOptions {
  if (job[answer.option] !== undefined) return job;
  if ("error" in answer) throw fromLoggedError(answer.error);
  return { ...job, [answer.option]: answer.value };
}

async function withValidation(job: RawOptions, schema: StandardSchema | undefined): Promise<RawOptions> {
  if (schema === undefined) return job;

  const parsed = parsePayload(schema, copyPayload(job.payload), job.task as string);
  if (isThenable(parsed)) await withValidationTimeout(Promise.resolve(parsed));
  return { ...job, isValidated: true };
}
