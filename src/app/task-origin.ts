/**
 * Tells a task or timer that's being reloaded from a second one with the same name, by the files that define them. Where those
 * say nothing, it's taken for a reload, since refusing one would keep a working app from starting.
 */

import { isAbsolute } from "node:path";
import { fileURLToPath } from "node:url";
import { optionError } from "../core/options/option-parser.ts";
import { quote } from "../primitives/describe.ts";
import { ignoreErrors } from "../primitives/errors.ts";
import { callerScripts } from "../system/caller-stack.ts";

/** Where a task was defined. A file is undefined if it's unknown, or doesn't identify the source. */
export interface TaskOrigin {
  /** The file that called Kron. */
  readonly file: string | undefined;
  /** The file that called that one, which matters if `file` is a helper that all tasks go through. */
  readonly outerFile: string | undefined;
  /** The handler, or the module's path and export. */
  readonly code: unknown;
}

/** Next.js and Nitro copy one source file into several chunks, and webpack puts each hot update in a new file. */
const chunkPath = /[\\/]\.next[\\/]|[\\/]server[\\/](?:chunks|app|pages|instrumentation|_ssr)\b|\.hot-update\./;

/** Call while the application is calling `kron.task`. */
export function captureOrigin(code: unknown): TaskOrigin {
  const [file, ...others] = callerScripts().map(sourceFileOf);
  return { file, outerFile: others.find((other) => other !== file), code };
}

/** Throws `KRON_OPTION_INVALID` unless `next` may be a reload of `previous`. Nothing is edited before the start. */
export function rejectNameClash(task: string, previous: TaskOrigin, next: TaskOrigin, hasStarted: boolean): void {
  const isSameHelper = !hasStarted && previous.file === next.file && String(previous.code) !== String(next.code);
  const [first, second] = isSameHelper ? [previous.outerFile, next.outerFile] : [previous.file, next.file];
  if (first === undefined || second === undefined || first === second || previous.code === next.code) return;

  const message = `Task ${quote(task)} is already defined in ${first}, so ${second} can't define it too`;
  throw optionError("task", message, "Rename one of them. To replace a task on purpose, call its stop() first");
}

/** Call while the application is calling Kron. Whether the calling file may be another copy or version of one that has run. */
export function mayBeReloading(): boolean {
  const [script = ""] = callerScripts();
  return script.includes("?") || chunkPath.test(script);
}

/** Reloaders add a query to a file's URL, to get past the module cache. */
function sourceFileOf(script: string | undefined): string | undefined {
  const path = script?.startsWith("file:") ? ignoreErrors(() => fileURLToPath(script)) : script?.replace(/\?.*/, "");
  return path !== undefined && isAbsolute(path) && !chunkPath.test(path) ? path : undefined;
}
