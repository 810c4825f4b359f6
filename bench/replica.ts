/**
 * An app process that shares a data directory or a database with others. This file is both the app and the handle that
 * controls it.
 */

import { fork } from "node:child_process";
import { once } from "node:events";
import { setTimeout as sleep } from "node:timers/promises";
import { fileURLToPath } from "node:url";
import { isKronError, Kron, type KronOptions } from "kron-scheduler";
import { createPayload } from "./peers/peer.ts";
import { rssMb } from "./workload.ts";

type Methods = ReturnType<typeof defineMethods>;

export interface Replica {
  /** Calls a method in the app. Only one call can be in flight. */
  call<Name extends keyof Methods>(name: Name, ...args: Parameters<Methods[Name]>): ReturnType<Methods[Name]>;
  readonly pid: number;
  /** Resolves once the process has exited. */
  kill(): Promise<void>;
}

/** Resolves once the app has started. The first one to start is the leader. */
export async function startReplica(options: KronOptions): Promise<Replica> {
  const child = fork(new URL(import.meta.url), [JSON.stringify(options)]);
  const response = async () => (await once(child, "message"))[0];
  await response();
  return {
    call(name, ...args) {
      child.send([name, ...args]);
      return response() as never;
    },
    pid: child.pid as number,
    async kill() {
      if (child.kill("SIGKILL")) await once(child, "exit");
    },
  };
}

function defineMethods(kron: Kron) {
  let callCount = 0;
  let jobMs = 0;
  return {
    enqueue: async () => void (await kron.enqueue("work")),
    async runJob() {
      const { id } = await kron.enqueue("work");
      await kron.jobs.finished(id);
    },
    async fill(count: number) {
      const batch = Array.from({ length: 1_000 }, () => ({ task: "work" }));
      for (let done = 0; done < count; done += batch.length) await kron.enqueueMany(batch);
    },
    async fillWithPayloads(count: number) {
      const batch = Array.from({ length: 500 }, (_, index) => ({ task: "work", payload: createPayload(index, 2) }));
      for (let done = 0; done < count; done += batch.length) await kron.enqueueMany(batch);
    },
    async work() {
      kron.task("work", async () => {
        callCount += 1;
        if (jobMs > 0) await sleep(jobMs);
      });
    },
    async setJobMs(ms: number) {
      jobMs = ms;
    },
    shutdown: () => kron.shutdown({ drain: "1m" }),
    async connectedRssMb() {
      await kron.queues();
      return rssMb();
    },
    callCount: async () => callCount,
  };
}

if (process.argv[1] === fileURLToPath(import.meta.url)) {
  const kron = new Kron(JSON.parse(process.argv[2] ?? ""));
  const methods = defineMethods(kron);
  await kron
    .start()
    .catch((error) => (isKronError(error, "KRON_DIR_LOCKED") ? kron.start({ attach: true }) : Promise.reject(error)));
  process.on("message", async ([name, argument]: [keyof Methods, number]) => {
    process.send?.((await methods[name](argument)) ?? null);
  });
  process.send?.("started");
}
