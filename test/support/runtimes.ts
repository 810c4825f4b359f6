/** Helpers for Kron instances in temporary data directories, which are deleted on exit. */

import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import * as assert from "uvu/assert";
import { quiet } from "../../scripts/harness/quiet.ts";
import type { InternalOptions } from "../../src/config/kron-options.ts";
import type { KronError, KronErrorCode } from "../../src/primitives/errors.ts";
import { Kron } from "./shipped.ts";

const root = mkdtempSync(join(tmpdir(), "kron-test-"));
let directoryCount = 0;
process.on("exit", removeDirectories);

/** A no-op handler. */
export const noop = (): void => undefined;

/** Returns an unused data directory path. */
export function freshDirectory(): string {
  directoryCount += 1;
  return join(root, `d${directoryCount}`);
}

/** Deletes all of the temporary data directories. */
export function removeDirectories(): void {
  rmSync(root, { recursive: true, force: true });
}

/**
 * Creates a Kron instance with logging off, in a fresh directory by default. It uses the file snapshot backend, because
 * probing for LMDB spawns a process and takes longer than most tests.
 */
export function createKron(options: InternalOptions = {}): Kron {
  return new Kron({ dataDir: freshDirectory(), logger: quiet, snapshot: "file", ...options });
}

/** Opens a data directory that nobody is using, pauses everything in it, and reads from it. */
export async function readStored<Result>(dataDir: string, read: (kron: Kron) => Promise<Result>): Promise<Result> {
  const kron = createKron({ dataDir });
  await kron.start({ setup: () => kron.pauseAll() });
  return read(kron).finally(() => kron.shutdown());
}

type Call = Promise<unknown> | (() => unknown);

/** Returns the code of the `KronError` that `call` fails with, or `none` if it succeeds. Rethrows any other error. */
export async function codeOf(call: Call): Promise<string> {
  return (await errorOf(call))?.code ?? "none";
}

/** Asserts that `call` fails with this code and, if it's given, a matching message. Returns the error. */
export async function assertRejects(call: Call, code: KronErrorCode, message?: RegExp): Promise<KronError> {
  const error = await errorOf(call);
  assert.ok(error, `expected ${code}, but the call succeeded`);
  assert.is(error.code, code, String(error));
  if (message !== undefined) assert.match(error.message, message);
  return error;
}

/** Matches by name, so it works for both the bundle and `src`. */
async function errorOf(call: Call): Promise<KronError | undefined> {
  try {
    await (typeof call === "function" ? call() : call);
  } catch (error) {
    if ((error as Error).name === "KronError") return error as KronError;
    throw error;
  }
  return undefined;
}

/** Resolves with the next run event of this type. */
export function nextRun(kron: Kron, type: string): Promise<unknown> {
  return new Promise((resolve) => {
    const listener = (event: { type: string }): void => {
      if (event.type !== type) return;
      kron.off("run", listener);
      resolve(event);
    };
    kron.on("run", listener);
  });
}
