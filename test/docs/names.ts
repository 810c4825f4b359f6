/**
 * Stubs for application code that the docs leave out. Samples can use these names without declaring them. A page can
 * add its own in `pages/<name>.ts`.
 */

import { repositoryPath } from "../../scripts/harness/repository-path.ts";
import type * as Package from "../../src/index.ts";

/** The built package, as samples import it. */
const shipped = (await import(repositoryPath("dist/lib/index.js"))) as typeof Package;

/** The default instance, for samples that continue from an earlier block that imported it. */
export const kron: Package.Kron = shipped.kron;

/** The class, for samples that don't repeat the import. */
export const Kron: typeof Package.Kron = shipped.Kron;

/** Sends the daily report. */
export async function sendReport(_options?: { readonly signal?: AbortSignal }): Promise<void> {
  // Stub.
}

/** Sends a reminder. */
export async function sendReminder(_data: unknown): Promise<void> {
  // Stub.
}
