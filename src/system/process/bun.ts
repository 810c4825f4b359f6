/**
 * What Kron refuses to do on Bun. Bun accepts some Node.js options that it doesn't implement, so we can't find out by
 * trying them.
 */

import type { TargetSpec } from "../../core/model/items/definition.ts";
import { KronError } from "../../primitives/errors.ts";

export const isBun = "bun" in process.versions;

/** Throws `KRON_PLATFORM_UNSUPPORTED` on Bun. */
export function requireClusterSupport(): void {
  if (!isBun) return;

  const message = "A cluster node can't run on Bun, which lacks TLS with a pre-shared key";
  throw new KronError("KRON_PLATFORM_UNSUPPORTED", message, { hint: "Run it on Node.js, or use PostgreSQL instead" });
}

/** Returns a `KRON_PLATFORM_UNSUPPORTED` error if this process would ignore one of the target's limits. */
export function unsupportedTargetError(target: TargetSpec): KronError | undefined {
  if (!isBun || target.kind !== "module" || target.maxHeapMb === 0) return undefined;

  // The advice is in the message, because the history doesn't store hints.
  const message = "Bun can't limit a thread's heap. Replace maxHeap with maxMemory, or use Node.js";
  return new KronError("KRON_PLATFORM_UNSUPPORTED", message);
}

/** Throws the `unsupportedTargetError`, if there is one. */
export function requireTargetSupport(target: TargetSpec): void {
  const error = unsupportedTargetError(target);
  if (error !== undefined) throw error;
}
