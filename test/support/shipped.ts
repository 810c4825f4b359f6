/** The published bundle, for end-to-end tests and their child processes. */

import { pathToFileURL } from "node:url";
import type * as Package from "../../src/index.ts";
import { libraryPath } from "./library-path.ts";

export type * from "../../src/index.ts";
export const { batch, isKronError, Kron, KronError, kron, NonRetriableError, SnoozeError } = (await import(
  pathToFileURL(libraryPath).href
)) as typeof Package;
export type Kron = Package.Kron;
export type KronError = Package.KronError;
