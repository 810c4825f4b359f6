/** Finds missing files and programs that a target needs on this machine. In a cluster, any node may have to execute it. */

import { existsSync } from "node:fs";
import { delimiter, isAbsolute, join, resolve } from "node:path";
import type { CommandTarget, TargetSpec } from "../core/model/definition.ts";
import { isDone } from "../core/model/outcome.ts";
import type { State } from "../core/state/state.ts";

import { hasReference } from "./environment.ts";
import { modulePath } from "./module/module-file.ts";

/** The machine and its directories. */
export interface Here {
  readonly baseDir: string;
  /** `PATH` of the process that executes it; undefined: programs without a path are not checked. */
  readonly searchPath: string | undefined;
}

/** The missing part, such as `there is no directory /srv/app`; undefined if there is none, or if it cannot be known in advance. */
export function missingHere(target: TargetSpec, here: Here): string | undefined {
  if (target.kind === "command") return missingForCommand(target, here);
  // Relative paths start at the runtime's directory, which may be another one than this.
  if (target.kind !== "module" || !/^(file:|\/)/.test(target.path)) return undefined;
  const path = modulePath(target.path, here.baseDir);
  return existsSync(path) ? undefined : `there is no module ${path}`;
}

/** Gives `missingHere` for the timer in a slot of `state`; undefined if there is none, or it has ended. Checks each target once. */
export function missingOfSlots(state: State, here: Here): (slot: number) => string | undefined {
  const found = new Map<TargetSpec, string | undefined>();
  return (slot) => {
    if (!state.timers.has(slot) || isDone(state.timers.status.get(slot))) return undefined;
    const { target } = state.definitionOf(slot);
    if (!found.has(target)) found.set(target, missingHere(target, here));
    return found.get(target);
  };
}

function missingForCommand({ command, cwd, env, shell }: CommandTarget, { searchPath }: Here): string | undefined {
  if (cwd !== undefined && isAbsolute(cwd) && !existsSync(cwd)) return `there is no directory ${cwd}`;
  const [program = ""] = command;
  const isLine = command.length === 1 && program.includes(" ");
  const hint = isLine ? "; for a command line, set the option shell (--shell)" : "";
  // Windows has other rules for finding programs.
  if (shell || process.platform === "win32") return undefined;
  if (program.includes("/")) {
    const path = cwd === undefined ? program : resolve(cwd, program);
    return !isAbsolute(path) || existsSync(path) ? undefined : `there is no program ${path}${hint}`;
  }
  const directories = (env.PATH ?? searchPath ?? "").split(delimiter);
  if (searchPath === undefined || hasReference(env.PATH ?? "") || !directories.every(isAbsolute)) return undefined;
  if (directories.some((directory) => existsSync(join(directory, program)))) return undefined;
  return `there is no program ${program} in ${directories.join(delimiter)}${hint}`;
}
