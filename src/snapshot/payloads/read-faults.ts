/**
 * Decides what a failed read of a payload file means:
 *
 * - **failure:** loading the state again would bring the value back, so the engine stops and does that.
 * - **lost:** nobody has it, which only affects its own job.
 * - **unreadable:** the fault says nothing about the bytes, so its job waits.
 */

/** What went wrong. */
export type ReadFault =
  /** The value has failed its checksum twice. */
  | "damaged"
  /** Its file is missing, while most of the others are still there. */
  | "deleted"
  /** So many files are missing that we suspect their volume. */
  | "away"
  /** The disk reported `EIO`. */
  | "io-error"
  /** Any other error, such as running out of descriptors. */
  | "other-error";

/** What else has the value, apart from a cluster's other nodes. Until a file is saved, the `journal` or a snapshot does. */
export type OtherCopy = "database" | "journal" | "none";

export interface Verdict {
  /** Whether to call `PayloadFiles.startRepair` first. A repair that starts makes the outcome a failure. */
  readonly asksPeers: boolean;
  readonly outcome: "failure" | "lost" | "unreadable";
}

const just = (outcome: Verdict["outcome"]): Verdict => ({ asksPeers: false, outcome });
const repairOr = (outcome: Verdict["outcome"]): Verdict => ({ asksPeers: true, outcome });

/** The verdict for each fault, by where else the value is. */
export const verdicts: Readonly<Record<ReadFault, Readonly<Record<OtherCopy, Verdict>>>> = {
  damaged: { database: just("failure"), journal: repairOr("failure"), none: repairOr("lost") },
  deleted: { database: just("failure"), journal: repairOr("failure"), none: repairOr("lost") },
  away: { database: just("failure"), journal: repairOr("unreadable"), none: repairOr("unreadable") },
  "io-error": { database: just("failure"), journal: just("unreadable"), none: just("unreadable") },
  "other-error": { database: just("unreadable"), journal: just("unreadable"), none: just("unreadable") },
};
