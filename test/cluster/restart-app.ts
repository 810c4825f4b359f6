/** One of the apps in `restart-failover.integration.test.ts`. It appends each call of a step's function to a file. */

import { appendFileSync } from "node:fs";
import { isKronError, Kron, type KronOptions, NonRetriableError } from "../support/shipped.ts";

export interface StepCall {
  readonly jobId: string;
  readonly step: string;
  readonly key: string;
}

/** The requests that the test can make. */
export type RestartAppMethods = typeof methods;

const [callsPath = "", options = ""] = process.argv.slice(2);
const kron = new Kron(JSON.parse(options) as KronOptions);

// The job always dies, so a restart that was applied twice would be accepted twice.
kron.task("order", { retry: { maxInterruptions: 100, base: 10 } }, async ({ jobId, step }) => {
  for (const name of ["reserve", "charge", "ship"]) {
    await step(name, ({ idempotencyKey: key }) => {
      appendFileSync(callsPath, `${JSON.stringify({ jobId, step: name, key } satisfies StepCall)}\n`);
    });
  }
  throw new NonRetriableError("Undeliverable");
});

const methods = {
  isLeader: async () => /^kron_leader 1$/m.test(await kron.metrics({ maxTimers: 0 })),
  enqueue: async (id: string) => (await (await kron.enqueue("order", "old", { id })).finished()).state,
  retry: async (id: string) => (await kron.jobs.retry(id)).changed,
  retryFrom: async (id: string) => (await kron.jobs.retry(id, { from: "charge" })).changed,
  retryManyFrom: async (id: string) => (await kron.jobs.retryMany({ ids: [id] }, { from: "charge" })).changedCount > 0,
  retryOver: async (id: string) => (await kron.jobs.retry(id, { startOver: true })).changed,
  updateFrom: async (id: string) => (await kron.jobs.update(id, { payload: "new" }, { from: "charge" })).id === id,
  async inspect(id: string) {
    await kron.jobs.finished(id);
    const { payload, timeline = [] } = (await kron.jobs.get(id)) ?? {};
    return { payload, restartCount: timeline.filter(({ kind }) => kind === "restart").length };
  },
};

const started = kron.start();
process.on("disconnect", () => process.exit(1));
process.on("message", async ([callId, name, id]: [number, keyof RestartAppMethods, string]) => {
  await started;
  const result = await methods[name](id).catch((error: unknown) => {
    if (isKronError(error)) return error.code;
    throw error;
  });
  process.send?.([callId, result]);
});
