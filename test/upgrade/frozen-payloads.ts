/** Each release's frozen payload file. To keep it small, it only has the job that a large backlog left behind. */

import assert from "node:assert/strict";
import { Kron, type KronOptions } from "../support/shipped.ts";
import { frozenOptions } from "./frozen-data.ts";

const payload = { note: "Fragile. ".repeat(100) };

export async function writeFrozenPayloads(options: KronOptions): Promise<void> {
  await using kron = new Kron({ ...frozenOptions, ...options, snapshot: "file" });
  await kron.start();

  const fillerIds = Array.from({ length: 10 }, (_, index) => `filler-${index}`);
  await kron.enqueue("echo", payload, { id: "filed" });
  for (const id of fillerIds) await kron.enqueue("filler", "x".repeat(500_000), { id });
  await kron.checkpoint();

  for (const id of fillerIds) await kron.jobs.update(id, { payload: null });
  await kron.checkpoint();
}

/** Asserts that the job runs with its payload. */
export async function checkFrozenPayloads(options: KronOptions): Promise<void> {
  await using kron = new Kron({ ...frozenOptions, ...options });
  kron.task("echo", (context) => context.payload);
  await kron.start();

  assert.deepEqual((await kron.jobs.finished("filed")).result, payload);
}
