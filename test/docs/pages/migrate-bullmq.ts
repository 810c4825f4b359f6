/** Stubs for docs/migrate/bullmq.md. */

const ids = new Set<string>();

/**
 * A fake BullMQ queue that doesn't need Redis. Like the real one, it deduplicates by job ID and rejects IDs with a
 * colon.
 */
export const queue = {
  async add(_name: string, _data: object, { jobId }: { readonly jobId: string }): Promise<void> {
    if (jobId.includes(":")) throw new Error("Custom Id cannot contain :");
    ids.add(jobId);
  },
};
