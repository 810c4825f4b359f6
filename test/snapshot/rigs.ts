/** Fixtures that create snapshot backends in a temporary directory or on a simulated disk. */

import { mkdtempSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { nodeDisk } from "../../src/disk/node-disk.ts";
import { openFileBackend } from "../../src/snapshot/backends/file-backend.ts";
import { openLmdbBackend } from "../../src/snapshot/backends/lmdb-backend.ts";
import { systemClock } from "../../src/system/system.ts";
import { SimDisk } from "../support/sim-disk.ts";
import type { BackendRig } from "./backend-contract.ts";

/** Creates a temporary directory. Call `dispose` to remove it. */
export function createTempDirectory(): { readonly directory: string; dispose(): void } {
  const directory = mkdtempSync(join(tmpdir(), "kron-snapshot-"));
  return { directory, dispose: () => rmSync(directory, { recursive: true, force: true }) };
}

/** An LMDB backend in a temporary directory. */
export function lmdbRig(): BackendRig {
  const { directory, dispose } = createTempDirectory();
  const path = join(directory, "kron.snapshot");
  return {
    open: () => openLmdbBackend(path, { disk: nodeDisk }),
    openAt: (copyPath) => openLmdbBackend(copyPath, { disk: nodeDisk }),
    path: (name) => join(directory, name),
    readFile: () => readFileSync(path),
    writeFile: (bytes) => writeFileSync(path, bytes),
    dispose,
  };
}

/** A file backend in a temporary directory. */
export function fileRig(): BackendRig {
  const { directory, dispose } = createTempDirectory();
  const path = join(directory, "kron.snapshot.pages");
  const options = { disk: nodeDisk, clock: systemClock() };
  return {
    open: () => openFileBackend(path, options),
    openAt: (copyPath) => openFileBackend(copyPath, options),
    path: (name) => join(directory, name),
    readFile: () => readFileSync(path),
    writeFile: (bytes) => writeFileSync(path, bytes),
    dispose,
  };
}

/** A file backend on a simulated disk that also returns short reads and writes. */
export function simRig(): BackendRig {
  const disk = new SimDisk();
  disk.createDirectory("/data");
  disk.maxTransferBytes = 100_000;
  const path = "/data/kron.snapshot.pages";
  const options = { disk, clock: systemClock() };
  return {
    open: () => openFileBackend(path, options),
    openAt: (copyPath) => openFileBackend(copyPath, options),
    path: (name) => join("/data", name),
    readFile: () => disk.contents(path),
    writeFile: (bytes) => disk.put(path, bytes),
    dispose: () => undefined,
  };
}
