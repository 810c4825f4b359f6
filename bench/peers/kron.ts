import { join } from "node:path";
import { Kron, type KronOptions } from "../../src/index.ts";
import { inBatches, type Peer, type Setting } from "./peer.ts";

/** Opens Kron on local disk. Jobs wait until `work` defines their task. */
export function openKron({ directory, concurrency }: Setting): Promise<Peer> {
  return open({ dataDir: join(directory, "data"), concurrency });
}

/** Opens Kron on PostgreSQL. */
export function openKronOnPostgres({ postgresUrl, concurrency }: Setting): Promise<Peer> {
  return open({ store: { url: postgresUrl, schema: `kron_${process.pid}` }, concurrency });
}

async function open(options: KronOptions): Promise<Peer> {
  const kron = new Kron(options);
  await kron.start();
  let made = 0;
  const addAt = (at: number): Promise<unknown> => {
    made += 1;
    return kron.schedule(`job-${made}`, { task: "job", at, payload: { number: made } });
  };
  return {
    add: async (number) => void (await kron.enqueue("job", { number })),
    addDueAt: (atMs, count) =>
      inBatches(count, 500, (size) => Promise.all(Array.from({ length: size }, () => addAt(atMs)))),
    work: async (began, ended) => {
      kron.on("run", ({ type }) => {
        if (type === "RUN_SUCCEEDED") ended();
      });
      kron.task("job", () => began());
    },
    close: () => kron.shutdown(),
  };
}
