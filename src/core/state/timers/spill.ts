/**
 * Temporary storage for the bytes that a state has no room for in memory. Where they're kept never affects the state's
 * value.
 */

import type { KronError } from "../../../primitives/errors.ts";

/** Stores byte arrays under handles, which are positive integers. See `snapshot/spill-files.ts`. */
export interface Spill {
  /** How much memory large payloads may take before they're spilled. */
  readonly budgetBytes: number;
  /** The space that it takes, including gaps. */
  readonly fileBytes: number;
  /** Whether that space is memory after all, as on a tmpfs. */
  readonly isInMemory: boolean;
  /**
   * Set once a read has failed. That may have interrupted `apply`, so the state must not be acted on or saved, only
   * loaded again.
   */
  readonly failure: KronError | undefined;
  /** Called in a microtask after `failure` is set. */
  onFailed: (error: KronError) => void;
  /**
   * Returns a handle to a copy of `bytes`, or undefined if the caller has to keep them. Never throws, because `apply`
   * can't fail.
   */
  write(bytes: Uint8Array): number | undefined;
  /** Returns a view that's valid until the next read. Throws `failure`, or `KRON_STOPPED` after `close`. */
  read(handle: number): Uint8Array;
  bytesOf(handle: number): number;
  /** Discards a value. Its handle may be reused. */
  free(handle: number): void;
  close(): void;
}
