/**
 * Loads the lmdb package and opens files with it. Shared by the main thread, the writer thread and the verifier
 * process.
 */

import { closeSync, openSync } from "node:fs";
import { createRequire } from "node:module";
import type * as lmdb from "lmdb";
import { messageOf } from "../../primitives/errors.ts";
import { lmdbPageBytes } from "./lmdb-header.ts";

export type Lmdb = typeof lmdb;

/** An open file. Its values are sealed with `sealValue`. */
export type Database = lmdb.RootDatabase<Uint8Array, Uint8Array>;

/** Mapped pages count as resident memory, so a long scan maps the file afresh after reading this much. */
export const maxMappedBytes = 16 << 20;

const minFreeDescriptors = 8;
const openOptions = {
  // A single file with raw keys and values. A commit returns only once it's synced.
  noSubdir: true,
  encoding: "binary",
  keyEncoding: "binary",
  overlappingSync: false,
  maxDbs: 1,
  pageSize: lmdbPageBytes,
  // Missing from lmdb's types.
  permissionsMode: 0o600,
} as const;

let loaded: Lmdb | undefined;

/**
 * Returns the package as resolved from the module at `from`, or the reason it can't be loaded. Resolving it at run time
 * keeps bundlers away from its native binary.
 */
export function loadLmdb(from: string): Lmdb | string {
  try {
    const require = createRequire(from);
    loaded ??= require("lmdb") as Lmdb;
    return loaded;
  } catch (error) {
    return messageOf(error).replace(/\n.*/s, "");
  }
}

/**
 * Maps the file at `path`, whose lock file must exist. `close()` takes effect synchronously, because we make no
 * asynchronous calls.
 *
 * lmdb shares one handle per file across all threads, so a process must not open a file for writing while it has it
 * open for reading.
 */
export function openDatabase(
  { open }: Lmdb,
  path: string,
  { readOnly, noSync = false }: { readonly readOnly: boolean; readonly noSync?: boolean },
): Database {
  // lmdb crashes if it can't open the file, and recreates it if it's missing. Fail with an ordinary error first.
  const descriptors: number[] = [];
  try {
    while (descriptors.length < minFreeDescriptors) descriptors.push(openSync(path, readOnly ? "r" : "r+"));
  } finally {
    for (const descriptor of descriptors) closeSync(descriptor);
  }

  return open({ ...openOptions, path, readOnly, noSync });
}
