/** Turns the arguments of `invoke` and `invokeMany` into the jobs for `run.invoke`. */

import { createHash } from "node:crypto";
import { encodePayload } from "../../../core/model/payload.ts";
import { anyList } from "../../../core/model/runs/children.ts";
import { parseFormerly } from "../../../core/model/runs/ledger.ts";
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
  readonly formerly: string | undefined;
}

/** Kron sets `isValidated` itself. */
const childNames: ReadonlySet<string> = new Set(
  ["task", ...Object.keys(jobOptions)].filter((name) => name !== "isValidated"),
);
const optionNames: ReadonlySet<string> = new Set(
  [...childNames, "formerly"].filter((name) => name !== "task" && name !== "payload"),
);
const listOptionNames: ReadonlySet<string> = new Set(["formerly"]);

/** Parses the arguments of `invoke`. */
export function parseChild(task: unknown, payload: unknown, options: unknown = {}): ChildList {
  const { formerly, ...childOptions } = validateChild(options, "the invoke() options", optionNames);
  const child = { ...childOptions, task: validateTask(task), payload };
  return { method: "invoke", children: [child], digest: digestOf([child]), formerly: parseFormerly(formerly) };
}

/** Parses what follows the name in `invokeMany`. */
export function parseChildren(args: readonly unknown[]): ChildList {
  const hasOwnTasks = args.length === 1 || (Array.isArray(args[0]) && !Array.isArray(args[1]));
  const [task, list, options = {}] = hasOwnTasks ? [undefined, ...args] : [validateTask(args[0]), ...args.slice(1)];
  if (!Array.isArray(list)) throw optionError("jobs", `Expected an array of children, got ${describe(list)}`);
  if (Object.keys(Object(options)).some((name) => childNames.has(name)))
    throw optionError("jobs", "invokeMany() takes no options for its children", "Give each child its own");
  const { formerly } = validateOptions(options, "the invokeMany() options", "", listOptionNames);
  requireBatchLength(list);

  const children = Array.from(list, (item) => {
    const child = validateChild(item, "a child", childNames);
    if (hasOwnTasks) return { ...child, task: validateTask(child.task) };
    if (child.task === undefined) return { ...requirePayload(child), task };
    throw optionError("task", "A child can't have a task if its call has one", "Write invokeMany(name, children)");
  });
  return { method: "invokeMany", children, digest: digestOf(children), formerly: parseFormerly(formerly) };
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
