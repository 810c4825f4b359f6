/** The version of Kron, and the versions of Node that it needs. */

import { readFileSync } from "node:fs";
import { dirname } from "node:path";
import { fileURLToPath } from "node:url";
import * as zlib from "node:zlib";
import { KronError } from "../primitives/errors.ts";

let found: { readonly version: string; readonly folder: string | undefined } | undefined;

/** The version in the manifest of the package; `unknown` if a bundler has left the manifest out. */
export function packageVersion(): string {
  found ??= findPackage();
  return found.version;
}

/** The argument for `npm install` that installs this package: its folder, in a clone and in `node_modules`. */
export function installable(): string {
  found ??= findPackage();
  return found.folder ?? "kron-scheduler";
}

/**
 * Throws `KRON_PLATFORM_UNSUPPORTED` when Node is too old, as package managers only warn. `crc32` is the newest
 * function that Kron needs.
 */
export function checkNode(crc32: unknown = zlib.crc32, nodeVersion: string = process.version): void {
  if (typeof crc32 === "function") return;
  const message = `Expected Node.js 20.19, 22.13, 24 or later, this is ${nodeVersion}`;
  throw new KronError("KRON_PLATFORM_UNSUPPORTED", message);
}

/** From dist/lib/ or dist/src/system/ to the manifest of the package. */
function findPackage(): NonNullable<typeof found> {
  for (const path of ["../../package.json", "../../../package.json"]) {
    try {
      const url = new URL(path, import.meta.url);
      const { name, version } = JSON.parse(readFileSync(url, "utf8")) as { name?: unknown; version?: unknown };
      if (name === "kron-scheduler" && typeof version === "string") {
        return { version, folder: dirname(fileURLToPath(url)) };
      }
    } catch {
      // Not there: look in the next place.
    }
  }
  return { version: "unknown", folder: undefined };
}
