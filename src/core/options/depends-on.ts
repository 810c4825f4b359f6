/** Parses a job's `dependsOn` option. */

import { utf8Length } from "../../primitives/bytes.ts";
import { describe } from "../../primitives/describe.ts";
import { isPlainObject } from "../../primitives/guards.ts";
import { parseTimerId } from "../model/ids.ts";
import { optionError, parseChoice, validateOptions } from "./option-parser.ts";

/** A job's ID, or an object that has it, such as the result of `enqueue`. */
export type JobReference = string | { readonly id: string };

/**
 * What a job needs from its dependencies: that they've all `completed`, or that they've all `finished`, in any state.
 */
export type DependencyCondition = "completed" | "finished";

/** The jobs to wait for. `on` defaults to `"completed"`. */
export type DependsOn =
  readonly JobReference[] | { readonly jobs: readonly JobReference[]; readonly on?: DependencyCondition | undefined };

/** A validated `DependsOn`. The IDs are distinct, and don't include the tenant. */
export interface ParsedDependsOn {
  readonly jobs: readonly string[];
  readonly on: DependencyCondition;
}

/** The most dependencies that one job can have. */
export const maxDependencies = 10_000;
/** A job's history row and snapshot page hold these IDs. */
export const maxDependencyIdBytes = 1 << 20;
const names: ReadonlySet<string> = new Set(["jobs", "on"]);

/** Parses `dependsOn`, or an earlier result of this function. Throws `KRON_OPTION_INVALID` or `KRON_ID_INVALID`. */
export function parseDependsOn(value: unknown): ParsedDependsOn {
  const isLongForm = isPlainObject(value) && !("id" in value);
  const { jobs, on = "completed" } = validateOptions(
    isLongForm ? value : { jobs: value },
    "dependsOn",
    "dependsOn.",
    names,
  );
  if (!Array.isArray(jobs)) {
    throw optionError("dependsOn", `Expected dependsOn to list jobs or their IDs in an array, got ${describe(jobs)}`);
  }

  const hint = "Split them among several intermediate jobs, and depend on those";
  if (jobs.length > maxDependencies) {
    throw optionError("dependsOn", `Expected at most ${maxDependencies} dependencies, got ${jobs.length}`, hint);
  }

  const ids = [...new Set(Array.from(jobs, parseReference))];
  const bytes = ids.reduce((sum, id) => sum + utf8Length(id), 0);
  if (bytes > maxDependencyIdBytes) {
    throw optionError(
      "dependsOn",
      `Expected at most ${maxDependencyIdBytes} bytes of dependency IDs, got ${bytes}`,
      hint,
    );
  }

  return { jobs: ids, on: parseChoice(on, "dependsOn.on", ["completed", "finished"]) };
}

function parseReference(job: unknown): string {
  const id = typeof job === "object" && job !== null && "id" in job ? job.id : job;
  if (typeof id === "string") return parseTimerId(id);

  const hint = job instanceof Promise ? "Await enqueue() first" : undefined;
  throw optionError("dependsOn", `Expected a dependency to be a job or its ID, got ${describe(job)}`, hint);
}
