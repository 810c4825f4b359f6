/** Loads the tasks that a module exports, for `kron worker start tasks.js`. */

import { resolve } from "node:path";
import { pathToFileURL } from "node:url";
import { describe } from "../core/describe.ts";
import { KronError, messageOf } from "../core/errors.ts";
import { isPlainObject } from "../core/options/option-reader.ts";
import type { Callback } from "../runners/callback-context.ts";

const hint = 'Write export default { "send-mail": async ({ payload, signal }) => { … } }';

/** Loads the module at `path` and returns its tasks. Rejects with `KRON_MODULE_UNUSABLE`. */
export async function loadTasks(path: string): Promise<ReadonlyMap<string, Callback>> {
  try {
    return tasksOf((await import(pathToFileURL(resolve(path)).href)) as object, path);
  } catch (cause) {
    if (cause instanceof KronError) throw cause;
    const why = messageOf(cause);
    throw new KronError("KRON_MODULE_UNUSABLE", `Expected the module ${path} to load, but: ${why}`, { cause, hint });
  }
}

/**
 * The tasks among the exports of a module: the members of an object that it exports by default, and each function that it exports under a
 * name. Throws `KRON_MODULE_UNUSABLE` when there are none, or something else is among them.
 */
export function tasksOf(exports: object, path: string): ReadonlyMap<string, Callback> {
  const { default: main, ...named } = exports as Readonly<Record<string, unknown>>;
  const tasks = new Map<string, Callback>();
  // A CommonJS module always has an object as default export.
  if (main !== undefined && !isPlainObject(main)) {
    throw unusable(path, `its default export is ${describe(main)}, not an object of functions`);
  }
  for (const [name, task] of Object.entries(main ?? {})) {
    if (typeof task !== "function") throw unusable(path, `its task "${name}" is ${describe(task)}, not a function`);
    tasks.set(name, task as Callback);
  }
  for (const [name, task] of Object.entries(named)) {
    // Other exports, for tests for instance, are ignored.
    if (typeof task === "function" && name !== "module.exports") tasks.set(name, task as Callback);
  }
  if (tasks.size === 0) throw unusable(path, "it exports no function");
  return tasks;
}

function unusable(path: string, why: string): KronError {
  return new KronError("KRON_MODULE_UNUSABLE", `Expected ${path} to export tasks: ${why}`, { hint });
}
