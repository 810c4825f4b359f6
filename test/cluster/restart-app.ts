/** One of the apps in `restart-failover.integration.test.ts`. It appends each call of a step's function to a file. */

import { appendFileSync } from "node:fs";
import { Kron, type KronOptions, NonRetriableError } from "../support/shipped.ts";
import { serve } from "./killable-app.ts";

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

serve(kron, methods);
