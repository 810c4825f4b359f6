import { join } from "node:path";
import { Kron, type KronOptions } from "../../src/index.ts";
import { inBatches, type Peer, type Settings } from "./peer.ts";

/** Opens Kron on local disk. Jobs wait until `work` defines their task. */
export function openKron({ directory, concurrency }: Settings): Promise<Peer> {
  return open({ dataDir: join(directory, "data"), concurrency });
}

/** Opens Kron on PostgreSQL. */
export function openKronOnPostgres({ postgresUrl, concurrency }: Settings): Promise<Peer> {
  return open({ store: { url: postgresUrl, schema: `kron_${process.pid}` }, concurrency });
}

async function open(options: KronOptions): Promise<Peer> {
  const kron = new Kron(options);
  await kron.start();
  let jobCount = 0;
  const addAt = (at: number): Promise<unknown> => {
    jobCount += 1;
    return kron.schedule(`job-${jobCount}`, { task: "job", at, payload: { number: jobCount } });
  };
  return {
    add: async (number) => void (await kron.enqueue("job", { number })),
    addDueAt: (atMs, count) =>
      inBatches(count, 500, (size) => Promise.all(Array.from({ length: size }, () => addAt(atMs)))),
    work: async (onStarted, onCompleted) => {
      kron.on("run", ({ type }) => {
        if (type === "RUN_SUCCEEDED") onCompleted();
      });
      kron.task("job", () => onStarted());
    },
    close: () => kron.shutdown(),
  };
}
