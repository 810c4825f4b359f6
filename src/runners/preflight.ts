/**
 * Checks that the files and programs a target needs exist on this machine. In a cluster, any node may have to run it.
 */

import { existsSync } from "node:fs";
import { delimiter, isAbsolute, join, resolve } from "node:path";
import type { CommandTarget, TargetSpec } from "../core/model/items/definition.ts";
import { isFinishedStatus } from "../core/model/runs/outcome.ts";
import type { State } from "../core/state/state.ts";

import { hasReference } from "./environment.ts";
import { modulePath } from "./module/module-file.ts";

/** Where to look for a target's files on this machine. */
export interface PreflightOptions {
  readonly baseDir: string;
  /** The `PATH` of the process that will run the target. If undefined, bare program names aren't checked. */
  readonly searchPath: string | undefined;
}

/**
 * Describes what's missing, such as `directory /srv/app not found`. Returns undefined if nothing is, or if we can't
 * tell in advance.
 */
export function findMissingDependency(target: TargetSpec, options: PreflightOptions): string | undefined {
  if (target.kind === "command") return missingForCommand(target, options);
  // Relative paths are resolved from the runtime's directory, which may differ from ours.
  if (target.kind !== "module" || !/^(file:|\/)/.test(target.path)) return undefined;
  const path = modulePath(target.path, options.baseDir);
  return existsSync(path) ? undefined : `module ${path} not found`;
}

/**
 * Returns a function that applies `findMissingDependency` to a timer index, skipping unused indexes and finished
 * timers. Each target is checked once.
 */
export function createPreflightCheck(
  state: State,
  options: PreflightOptions,
): (itemIndex: number) => string | undefined {
  const cache = new Map<TargetSpec, string | undefined>();
  return (itemIndex) => {
    if (!state.items.has(itemIndex) || isFinishedStatus(state.items.status.get(itemIndex))) return undefined;

    const { target } = state.definitionOf(itemIndex);
    if (!cache.has(target)) cache.set(target, findMissingDependency(target, options));
    return cache.get(target);
  };
}

function missingForCommand(
  { command, cwd, env, shell }: CommandTarget,
  { searchPath }: PreflightOptions,
): string | undefined {
  if (cwd !== undefined && isAbsolute(cwd) && !existsSync(cwd)) return `directory ${cwd} not found`;

  const [program = ""] = command;
  const isCommandLine = command.length === 1 && program.includes(" ");
  const hint = isCommandLine ? "; to run a command line, set the shell option (--shell)" : "";
  // Windows has different rules for finding programs.
  if (shell || process.platform === "win32") return undefined;

  if (program.includes("/")) {
    const path = cwd !== undefined && isAbsolute(cwd) ? resolve(cwd, program) : program;
    return !isAbsolute(path) || existsSync(path) ? undefined : `program ${path} not found${hint}`;
  }

  const directories = (env.PATH ?? searchPath ?? "").split(delimiter);
  if (searchPath === undefined || hasReference(env.PATH ?? "") || !directories.every(isAbsolute)) return undefined;
  if (directories.some((directory) => existsSync(join(directory, program)))) return undefined;
  return `program ${program} not found in ${directories.join(delimiter)}${hint}`;
}
