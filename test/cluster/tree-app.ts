/** One of the apps in `tree-failover.nightly.test.ts`. It appends each attempt's place in its tree to a file. */

import { appendFileSync } from "node:fs";
import { Kron, type KronOptions } from "../support/shipped.ts";
import { serve } from "./killable-app.ts";

export interface TreeAttempt {
  readonly jobId: string;
  readonly path: string;
}

/** The requests that the test can make. */
export type TreeAppMethods = typeof methods;

const [callsPath = "", options = ""] = process.argv.slice(2);
const kron = new Kron(JSON.parse(options) as KronOptions);

// Each job has three children, and returns the paths of the leaves below it.
const retry = { maxInterruptions: 100, base: 10 };
kron.task<{ path: string; depth: number }>("grow", { retry }, async ({ jobId, payload, invokeMany }) => {
  const { path, depth } = payload;
  appendFileSync(callsPath, `${JSON.stringify({ jobId, path } satisfies TreeAttempt)}\n`);
  if (path.length === depth) return [path];

  const branches = [0, 1, 2].map((digit) => ({ payload: { path: path + digit, depth } }));
  return (await invokeMany("branches", "grow", branches)).flatMap(({ result }) => result);
});

const methods = {
  plant: async (depth: string) => (await kron.enqueue("grow", { path: "", depth: Number(depth) })).id,
  result: async (id: string) => (await kron.jobs.finished(id)).result,
  cancel: async (id: string) => (await kron.jobs.cancel(id)).changed,
  count: (states: string) => kron.jobs.count(states || undefined),
};

serve(kron, methods);
