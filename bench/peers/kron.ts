import { join } from "node:path";
import { batch, Kron } from "kron-scheduler";
import type { OpenPeer, Payload } from "./peer.ts";

export function openKron(storage: "disk" | "postgres"): OpenPeer {
  return async ({ directory, postgresUrl, concurrency, role }) => {
    const location = storage === "disk" ? { dataDir: join(directory, "data") } : { store: postgresUrl };
    const kron = new Kron({ ...location, concurrency, role: role && "producer" });
    if (role !== "cold-producer") await kron.start();
    return {
      add: (payload) => kron.enqueue("job", payload),
      addMany: (payloads, at) => kron.enqueueMany(payloads.map((payload) => ({ task: "job", payload, at }))),
      work: async (handler) => void kron.task<Payload>("job", ({ payload }) => handler(payload)),
      async workInBatches({ size, concurrentCalls }, handler) {
        const handleAll = batch<Payload>({ size }, (jobs) => handler(jobs.map(({ payload }) => payload)));
        kron.task("job", { concurrency: size * concurrentCalls }, handleAll);
      },
    };
  };
}
