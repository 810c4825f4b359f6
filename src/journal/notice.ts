/** Notices of the journal: problems that were handled and that an operator should know. */

import type { KronError } from "../core/errors.ts";
import type { Skipped } from "./base.ts";

/** A notice for the log. */
export type JournalNotice =
  /** The file system does not store owners and modes, so other users of this machine may be able to read and change the directory. */
  | { readonly kind: "modes-not-kept"; readonly directory: string }
  /** An incomplete write was found at the end and set aside. Nothing in it was acknowledged as synced. */
  | {
      readonly kind: "torn-tail-cut";
      readonly segment: string;
      readonly offset: number;
      /** The size; 0 if none of it had reached the disk. */
      readonly bytes: number;
      /** The file with these bytes, if there are any. */
      readonly savedAs: string | undefined;
      /** The first missing index. */
      readonly firstIndex: number;
    }
  /** Damaged bytes were skipped. The snapshot has their entries, or they had none. */
  | ({ readonly kind: "damage-skipped" } & Skipped)
  /**
   * The sidecar was missing or unreadable, and was created again. Until then it could not prove that the journal is
   * complete.
   */
  | { readonly kind: "sidecar-rebuilt"; readonly path: string }
  /** The sidecar could not be written. Reported once until it works again. */
  | { readonly kind: "sidecar-stale"; readonly path: string; readonly cause: unknown }
  /** A sync had failed before the last stop. The data was written and synced again. */
  | { readonly kind: "tail-rewritten"; readonly segment: string; readonly offset: number; readonly bytes: number }
  /** The disk refused a batch. Reported once until a write works again. */
  | { readonly kind: "write-refused"; readonly entries: number; readonly error: KronError }
  /** The next segment is smaller than planned, as the disk is nearly full. Reported once until one has its size. */
  | { readonly kind: "space-runs-out"; readonly path: string }
  /** The next segment could not be prepared. Reported once until one is ready. */
  | { readonly kind: "next-segment-failed"; readonly cause: unknown }
  /** An old segment could not be removed. The next drop tries again. Reported once until one works. */
  | { readonly kind: "drop-failed"; readonly file: string; readonly cause: unknown };

/** Receives notices; must not throw. */
export type Report = (notice: JournalNotice) => void;
