import type { Kron } from "../../src/index.ts";

/** Begins the job `held` in this runtime, with one attempt. When the result is called, the job does `work` and ends. */
export async function heldJob(kron: Kron, work: () => Promise<unknown>): Promise<() => void> {
  const begun = new Promise<() => void>((resolve) => {
    kron.task("held", { retry: false }, async () => {
      await new Promise<void>(resolve);
      await work();
    });
  });
  await kron.enqueue("held", null, { id: "held" });
  return begun;
}
