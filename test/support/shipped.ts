/** Kron as it ships, for tests of the whole, and for processes that tests start. */

import { pathToFileURL } from "node:url";
import type * as Package from "../../src/index.ts";
import { libraryPath } from "./library-path.ts";

export type * from "../../src/index.ts";
export const { isKronError, Kron, KronError, kron, NonRetriableError } = (await import(
  pathToFileURL(libraryPath).href
)) as typeof Package;
export type Kron = Package.Kron;
export type KronError = Package.KronError;
