import { join } from "node:path";
import { batch, Kron } from "kron-scheduler";
import type { Handler, OpenPeer, Payload } from "./peer.ts";

export function openKron(storage: "disk" | "postgres", profile?: "edge"): OpenPeer {
  return async ({ directory, postgresUrl, role }) => {
    const location = storage === "disk" ? { dataDir: join(directory, "data") } : { store: postgresUrl };
    const kron = new Kron({ ...location, profile, role: role && "producer" });
    if (role !== "cold-producer") await kron.start();

    let handle: Handler | undefined;
    return {
      add: (payload) => kron.enqueue("job", payload),
      async get(added) {
        const { id } = added as { readonly id: string };
        if ((await kron.jobs.get(id)) === undefined) throw new Error(`Job ${id} is missing`);
      },
      addMany: (payloads, at) => kron.enqueueMany(payloads.map((payload) => ({ task: "job", payload, at }))),
      addWithPriorities: (jobs) => kron.enqueueMany(jobs.map((job) => ({ task: "job", ...job }))),
      async work(handler) {
        const isDefined = handle !== undefined;
        handle = handler;
        if (isDefined) await kron.queue("job").resume();
        else kron.task<Payload>("job", ({ payload }) => handle?.(payload));
        return () => kron.queue("job").pause();
      },
      async workInBatches({ size, concurrentCalls }, handler) {
        const handleAll = batch<Payload>({ size }, (jobs) => handler(jobs.map(({ payload }) => payload)));
        kron.task("job", { concurrency: concurrentCalls }, handleAll);
      },
    };
  };
}
