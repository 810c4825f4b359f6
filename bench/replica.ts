/**
 * An app process that shares a data directory or a database with others. This file is both the app and the handle that
 * controls it.
 */

import { fork } from "node:child_process";
import { once } from "node:events";
import { fileURLToPath } from "node:url";
import { isKronError, Kron, type KronOptions } from "kron-scheduler";
import { rssMb } from "./workload.ts";

type Methods = ReturnType<typeof defineMethods>;

export interface Replica {
  /** Calls a method in the app. Only one call can be in flight. */
  call<Name extends keyof Methods>(name: Name): ReturnType<Methods[Name]>;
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
    call(name) {
      child.send(name);
      return response() as never;
    },
    pid: child.pid as number,
    async kill() {
      if (child.kill("SIGKILL")) await once(child, "exit");
    },
  };
}

function defineMethods(kron: Kron) {
  return {
    enqueue: async () => void (await kron.enqueue("work")),
    async runJob() {
      const { id } = await kron.enqueue("work");
      await kron.jobs.finished(id);
    },
    work: async () => void kron.task("work", () => undefined),
    async connectedRssMb() {
      await kron.queues();
      return rssMb();
    },
  };
}

if (process.argv[1] === fileURLToPath(import.meta.url)) {
  const kron = new Kron(JSON.parse(process.argv[2] ?? ""));
  const methods = defineMethods(kron);
  await kron
    .start()
    .catch((error) => (isKronError(error, "KRON_DIR_LOCKED") ? kron.start({ attach: true }) : Promise.reject(error)));
  process.on("message", async (name: keyof Methods) => {
    process.send?.((await methods[name]()) ?? null);
  });
  process.send?.("started");
}
