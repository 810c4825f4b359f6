/**
 * Tells whether two calls came from the same code, even in different processes. A sweep that skips its finished rows
 * looks just like a deploy that has renamed a step, so nothing else can tell those apart.
 *
 * A call's code is its handler's source, the files on its stack, and the app's files that those import, since a step's
 * name may be a constant in any of them. Only contents count, so a release can move to another directory.
 */

import { createHash, hash } from "node:crypto";
import { readFileSync, statSync } from "node:fs";
import { createRequire } from "node:module";
import { dirname, isAbsolute, sep } from "node:path";
import { fileURLToPath } from "node:url";
import { isMainThread } from "node:worker_threads";
import { ignoreErrors } from "../primitives/errors.ts";
import { packageFile } from "../system/process/package-files.ts";
import { processStartedAtMs, systemClock } from "../system/system.ts";

/**
 * A call's fingerprints: with the innermost file on its stack, with the next one too, and so on. The last is its own.
 * The others match calls whose stack had lost its outer frames to an `await`. It's empty if we can't tell.
 */
export type CodeIdentity = readonly number[];

interface SourceFile {
  readonly hash: string;
  readonly imports: readonly string[];
}

const maxFrames = 32;
/** How many of the files that one leads to are read, nearest first. Reading blocks the thread. */
const maxImportedFiles = 300;
/** It leaves out `import()`, with which one file often loads every handler. */
const importPattern = /\b(?:from|require\()\s*["']([^"'\s]+)["']/g;

/** A module's thread loads Kron before the app's files. */
const loadedAtMs = /* @__PURE__ */ (() => (isMainThread ? processStartedAtMs() : systemClock().nowMs()))();

const sourceFiles = new Map<string, SourceFile | undefined>();
const roles = new Map<string, "kron" | "dependency" | "app" | undefined>();
const identities = new WeakMap<object, Map<string, CodeIdentity>>();

/** Identifies the code that's calling into Kron, so call it before any `await`. */
export function identifyCode(handler: object | undefined): CodeIdentity {
  if (handler === undefined) return [];

  const files = callingFiles();
  const known = identities.getOrInsertComputed(handler, () => new Map());
  return known.getOrInsertComputed(files.join("\0"), () => fingerprintsOf(String(handler), files.map(toPath)));
}

/** Returns the caller's file, and the app's other files between it and the handler. */
function callingFiles(): string[] {
  const files: string[] = [];
  for (const site of ignoreErrors(captureCallSites) ?? []) {
    const file = site.getFileName() ?? "";
    const role = roles.getOrInsertComputed(file, roleOf);
    // What's beyond is middleware, which is only on the stack until the handler's first `await`.
    if (role === "kron" && files.length > 0) break;

    const counts = role === "app" || (role === "dependency" && files.length === 0);
    if (counts && !files.includes(file)) files.push(file);
  }
  return files;
}

/** `util.getCallSites` leaves out the async frames. */
function captureCallSites(): NodeJS.CallSite[] {
  const { prepareStackTrace, stackTraceLimit } = Error;
  try {
    Error.prepareStackTrace = (_, sites) => sites;
    Error.stackTraceLimit = maxFrames;
    const holder = { stack: [] };
    Error.captureStackTrace(holder, identifyCode);
    return Array.isArray(holder.stack) ? holder.stack : [];
  } finally {
    Object.assign(Error, { prepareStackTrace, stackTraceLimit });
  }
}

function fingerprintsOf(source: string, stack: readonly string[]): CodeIdentity {
  const fingerprints: number[] = [];
  for (let count = 1; count <= stack.length; count++) {
    const files = new Set<string>();
    for (const file of stack.slice(0, count).reverse()) if (!files.has(file)) addWithImports(files, file);

    const hashes = Array.from(files, (file) => sourceFileOf(file)?.hash);
    if (hashes.includes(undefined)) return [];
    fingerprints.push(createHash("sha256").update(source).update(hashes.sort().join()).digest().readUInt32BE());
  }
  return fingerprints;
}

function addWithImports(files: Set<string>, first: string): void {
  const found = new Set([first]);
  for (const file of found) {
    files.add(file);
    for (const each of sourceFileOf(file)?.imports ?? []) if (found.size < maxImportedFiles) found.add(each);
  }
}

function sourceFileOf(path: string): SourceFile | undefined {
  return sourceFiles.getOrInsertComputed(path, () => ignoreErrors(() => readSourceFile(path)));
}

/** Returns undefined for a file that may have been replaced since it was loaded, as it is just before a restart. */
function readSourceFile(path: string): SourceFile | undefined {
  const text = readFileSync(path, "utf8");
  if (statSync(path).ctimeMs > loadedAtMs) return undefined;

  const { resolve } = createRequire(path);
  const imports = Array.from(text.matchAll(importPattern)).flatMap(([, specifier = ""]) => {
    // TypeScript imports a file by the name that it will be compiled to.
    const file = ignoreErrors(() => resolve(specifier)) ?? ignoreErrors(() => resolve(specifier.replace(/js$/, "ts")));
    return file !== undefined && isAbsolute(file) && roleOf(file) === "app" ? file : [];
  });
  return { hash: hash("sha256", text), imports };
}

/** Returns undefined for the runtime's own code. */
function roleOf(file: string): "kron" | "dependency" | "app" | undefined {
  if (file === "" || /^(node|ext|bun):|^native$/.test(file)) return undefined;

  const path = toPath(file);
  if (isKronFile(path)) return "kron";
  return path.includes(`${sep}node_modules${sep}`) ? "dependency" : "app";
}

let kronDirectory: string | null | undefined;

/** In an app's bundle, none is. */
function isKronFile(path: string): boolean {
  if (kronDirectory === undefined) {
    const here = (): string => import.meta.url;
    const entry = packageFile("./module-host-main.js", here) ?? packageFile("../shared-exports.js", here);
    kronDirectory = entry === undefined ? null : dirname(entry) + sep;
  }
  return kronDirectory !== null && path.startsWith(kronDirectory);
}

function toPath(file: string): string {
  return file.startsWith("file:") ? fileURLToPath(file) : file;
}
