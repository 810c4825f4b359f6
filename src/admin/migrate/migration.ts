/** What migrating a directory and a store have in common. */

import type { Progress } from "../../ports.ts";
import { KronError } from "../../primitives/errors.ts";
import type { DoctorResult } from "../doctor/doctor.ts";
import { unconvertibleError } from "./old-snapshot.ts";

export interface MigrationOptions {
  /** A backup of the data's last entry, by the version that wrote it, to convert instead of the data's own snapshot. */
  readonly from?: string | undefined;
  readonly progress: Progress;
  readonly nowMs: () => number;
}

/** `original` is the directory or schema that now has the old data. */
export type Migration = { readonly kind: "unnecessary" } | { readonly kind: "migrated"; readonly original: string };

/** Throws `KRON_DATA_VERSION` if `kron doctor` found a problem in the converted data. */
export function requireHealthy({ report }: DoctorResult): void {
  if (report.problemCount > 0) throw unconvertibleError(report.problems.map(({ message }) => message));
}

/** Creates the error for data whose latest changes only the version that wrote them can replay. */
export function needsOldVersionError(problem: string, oldCommand: string, newCommand: string): KronError {
  return new KronError("KRON_DATA_VERSION", `${problem}, so nothing was changed`, {
    hint: `With the version that wrote the data, run \`${oldCommand}\`. Then, with this version, run \`${newCommand}\``,
  });
}

export function originalExistsError(original: string): KronError {
  return new KronError("KRON_DATA_VERSION", `${original} is left from an earlier migration, so nothing was changed`, {
    hint: "Rename it, or delete it if you no longer need it, and try again",
  });
}
