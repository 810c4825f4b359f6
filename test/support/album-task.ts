/** A task that fans out, for testing how each interface shows a tree. */

import { until } from "../../scripts/harness/deadline.ts";
import { type Kron, NonRetriableError, type RunContext } from "../../src/index.ts";

/** `album` resizes three photos in a call named `resize`. The second fails once, and the third waits for `finish`. */
export function defineAlbum(kron: Kron) {
  let hasFailed = false;
  const photo = kron.task("photo", async ({ payload, waitFor }: RunContext<string>) => {
    if (payload === "slow.jpg") await waitFor("uploaded", { timeout: "1d" });
    if (payload !== "broken.jpg" || hasFailed) return "resized";

    hasFailed = true;
    throw new NonRetriableError("Not a JPEG");
  });
  const album = kron.task("album", async ({ step, invokeMany }) => {
    const photos = ["fine.jpg", "broken.jpg", "slow.jpg"].map((payload) => ({ payload }));
    await invokeMany("resize", photo, photos);
    await step("publish", () => null);
  });

  /** Resolves once the parent is waiting for its last child. After `finish`, it has completed without the failed one. */
  return async function startAlbum(id: string) {
    await album.enqueue(undefined, { id });
    const childrenOf = async () => {
      const job = await kron.jobs.get(id);
      return job?.waitingFor && job.timeline?.[0]?.children;
    };
    await until(async () => (await childrenOf())?.finishedCount === 2, "two children have finished");

    const prefix = (await childrenOf())?.prefix as string;
    const finish = async (): Promise<void> => {
      await kron.jobs.signal(`${prefix}2`, "uploaded");
      await kron.jobs.finished(id);
    };
    return { prefix, failedId: `${prefix}1`, finish };
  };
}
