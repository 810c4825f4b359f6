/** Turns the arguments of `invoke` and `invokeMany` into the jobs for `run.invoke`. */

import { createHash } from "node:crypto";
import { encodePayload } from "../../../core/model/payload.ts";
import { anyList } from "../../../core/model/runs/children.ts";
import { BatchSize, requireBatchLength } from "../../../core/options/batch-size.ts";
import { nameOf, rejectForChild, requirePayload } from "../../../core/options/job-options.ts";
import { optionError, validateOptions } from "../../../core/options/option-parser.ts";
import { jobOptions } from "../../../core/options/option-table.ts";
import { parseTaskName } from "../../../core/options/target-options.ts";
import { describe } from "../../../primitives/describe.ts";
import type { RawOptions } from "../../../primitives/guards.ts";

/** One call's children. `digest` tells a replay whether it has listed the same ones. */
export interface ChildList {
  readonly method: "invoke" | "invokeMany";
  readonly children: readonly RawOptions[];
  readonly digest: number;
}

/** Kron sets `isValidated` itself. */
const childNames: ReadonlySet<string> = new Set(
  ["task", ...Object.keys(jobOptions)].filter((name) => name !== "isValidated"),
);
const optionNames: ReadonlySet<string> = new Set(
  [...childNames].filter((name) => name !== "task" && name !== "payload"),
);

/** Parses the arguments of `invoke`. */
export function parseChild(task: unknown, payload: unknown, options: unknown = {}): ChildList {
  const child = { ...validateChild(options, "the invoke() options", optionNames), task: validateTask(task), payload };
  return { method: "invoke", children: [child], digest: digestOf([child]) };
}

/** Parses what follows the name in `invokeMany`. Only their number says whether the children choose their own tasks. */
export function parseChildren(args: readonly unknown[]): ChildList {
  const hasOwnTasks = args.length === 1;
  const [task, list] = hasOwnTasks ? [undefined, args[0]] : [validateTask(args[0]), args[1]];
  if (!Array.isArray(list)) throw optionError("jobs", `Expected an array of children, got ${describe(list)}`);
  if (args.length > 2) throw optionError("jobs", "invokeMany() takes no options", "Give each child its own");
  requireBatchLength(list);

  const children = Array.from(list, (item) => {
    const child = validateChild(item, "a child", childNames);
    if (hasOwnTasks) return { ...child, task: validateTask(child.task) };
    if (child.task === undefined) return { ...requirePayload(child), task };
    throw optionError("task", "A child can't have a task if its call has one", "Write invokeMany(name, children)");
  });
  return { method: "invokeMany", children, digest: digestOf(children) };
}

function validateChild(child: unknown, label: string, names: ReadonlySet<string>): RawOptions {
  rejectForChild(child as RawOptions);
  return validateOptions(child, label, "", names);
}

function validateTask(task: unknown): unknown {
  parseTaskName(nameOf(task), "the task name");
  return task;
}

/** Outcomes are matched by position, so this covers the tasks, the payloads, and their order. Throws if they're too large. */
function digestOf(children: readonly RawOptions[]): number {
  const hash = createHash("sha256");
  const size = new BatchSize();
  for (const { task, payload } of children) {
    const bytes = encodePayload(payload) ?? "";
    size.add(bytes.length);
    hash.update(`${nameOf(task)}\0${bytes.length}\0`).update(bytes);
  }

  const digest = hash.digest().readUInt32BE();
  return digest === anyList ? anyList + 1 : digest;
}
