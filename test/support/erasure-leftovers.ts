import type { Leftover } from "../../src/contract/results/erasure-results.ts";
import { isKronError } from "../../src/primitives/errors.ts";

/** Rethrows a checkpoint's error, unless it only says that another job still needs a removed one's result. */
export function allowNeededResults(error: unknown): void {
  if (!isKronError(error, "KRON_ERASURE_INCOMPLETE")) throw error;

  const left = error.details?.left as readonly Leftover[];
  if (left.some(({ kind }) => kind !== "results")) throw error;
}
