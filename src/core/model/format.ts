/**
 * The format: one number for the form and the meaning of all records and snapshots. docs/internals/journal-format.md explains it.
 *
 * A log begins with format 1, and the record `FORMAT_RAISED` changes it. A snapshot has the format of its state. Kron writes only what
 * `state.format` allows, and refuses a format above `formatMax`.
 */

import { KronError } from "../../primitives/errors.ts";

/** The latest format that this version reads. CONTRIBUTING.md says when and how to raise it. */
export const formatMax = 1;

/** The only error for data of a later version. `what` names the data. */
export function laterVersionError(what: string): KronError {
  return new KronError("KRON_DATA_VERSION", `Expected data that this version of Kron can read, got ${what}`, {
    hint: laterVersionHint,
  });
}

/** The hint of that error. */
export const laterVersionHint =
  "A later version of Kron wrote it: use that version, or a newer one. The data is not damaged";

/** Throws `KRON_DATA_VERSION` if this version cannot read `format`. `where` names the data. */
export function requireFormat(format: number, where: string): void {
  if (format > formatMax) throw laterVersionError(`format ${format} in ${where}`);
}

/**
 * Throws `KRON_DATA_VERSION` for a definition or the meta value of a snapshot from before the first release. Only these begin with a
 * number.
 */
export function refuseUnreleased(fields: unknown): void {
  if (!Array.isArray(fields) || typeof fields[0] !== "number") return;
  throw new KronError(
    "KRON_DATA_VERSION",
    "This data was written before the first release of Kron, and cannot be read",
    {
      hint: "Start with an empty directory. To keep the timers, run `kron export` with the old build, and `kron import` with this one",
    },
  );
}
