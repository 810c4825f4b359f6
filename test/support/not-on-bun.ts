/** Tests that are skipped on Bun, as title substrings grouped by reason. `modes.ts` also leaves out the cluster modes. */

const skipped: Readonly<Record<string, readonly string[]>> = {
  "Kron refuses a cluster on Bun": ["cluster"],
  "Kron refuses maxHeap on Bun": ["a job that crashes its thread"],
  "Bun doesn't list its active timeouts": ["wakeAfter() keeps the process alive"],
  "Bun ignores a patched Module._load": ["start() fails if pg isn't installed"],
};

/** Returns the reason this test can't run on Bun, or undefined if it can. */
export function bunSkipReason(title: string): string | undefined {
  return Object.keys(skipped).find((reason) => skipped[reason]?.some((part) => title.includes(part)));
}
