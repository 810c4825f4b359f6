/**
 * A spilled payload can be needed almost anywhere. If it can't be read, the state is loaded again, and no job suffers.
 */

import { deepEqual, ok, rejects, strictEqual } from "node:assert/strict";
import { until } from "../../scripts/harness/deadline.ts";
import { PostgresServer, postgresMissing } from "../../scripts/harness/postgres-server.ts";
import { quiet } from "../../scripts/harness/quiet.ts";
import type { InternalOptions } from "../../src/config/kron-options.ts";
import { createKron, freshDirectory } from "../support/runtimes.ts";
import { Kron } from "../support/shipped.ts";
import { SpillDisk } from "../support/spill-disk.ts";
import { suite } from "../support/suite.ts";

const test = suite("an unreadable payload");
const text = "x".repeat(250_000);

/** Starts `kron`, fills its memory budget, and adds a job called `last`. */
async function startWithSpilledJob(kron: Kron, faults: SpillDisk): Promise<void> {
  kron.task("measure", ({ payload }) => (payload as string).length);
  await kron.start();
  while (faults.openCount === 0) await kron.enqueue("measure", text, { after: "7d" });
  await kron.enqueue("measure", text, { id: "last", after: "7d" });
}

const readers: Readonly<Record<string, (kron: Kron) => Promise<unknown>>> = {
  "an attempt": (kron) => kron.jobs.promote("last").catch(() => undefined),
  "a query": (kron) => rejects(kron.jobs.get("last"), { code: "KRON_JOURNAL_FAILED" }),
  "a checkpoint": (kron) => rejects(kron.checkpoint(), { code: "KRON_JOURNAL_FAILED" }),
  "the history": (kron) => rejects(kron.jobs.cancel("last"), { code: "KRON_OUTCOME_UNKNOWN" }),
};

for (const [reader, read] of Object.entries(readers)) {
  test(`stops Kron when ${reader} needs it, and a restart recovers it`, async () => {
    const faults = new SpillDisk();
    const dataDir = freshDirectory();
    const kron = createKron({ dataDir, disk: faults.disk });
    const codes: string[] = [];
    kron.on("error", ({ code }) => codes.push(code));
    await startWithSpilledJob(kron, faults);

    faults.fault = "read";
    await read(kron);
    await until(() => codes.length > 0, "Kron has failed");
    await rejects(kron.enqueue("measure", "more"));
    await kron.shutdown();

    deepEqual([codes, faults.openCount], [["KRON_JOURNAL_FAILED"], 0]);
    ok(!faults.disk.list(dataDir).some((name) => name.startsWith("kron.snapshot")));

    const restarted = createKron({ dataDir });
    restarted.task("measure", ({ payload }) => (payload as string).length);
    await restarted.start();
    if (reader === "an attempt") strictEqual((await restarted.jobs.finished("last")).result, text.length);
    strictEqual((await restarted.jobs.get("last"))?.payload, text);
    await restarted.shutdown();
  });
}

test.skipRest(postgresMissing);

test("makes a PostgreSQL leader step down and load the state again", async () => {
  const server = await PostgresServer.start("fsync=off");
  const faults = new SpillDisk();
  const warn = (_: object, message: string): void => {
    if (message.includes("no longer the leader")) faults.fault = undefined;
  };
  const kron = new Kron({ store: server.url, disk: faults.disk, logger: { ...quiet, warn } } as InternalOptions);
  kron.on("error", () => undefined);
  try {
    await startWithSpilledJob(kron, faults);

    faults.fault = "read";
    strictEqual((await kron.jobs.get("last"))?.payload, text);
    strictEqual(faults.fault, undefined, "the leader has stepped down");

    await kron.jobs.promote("last");
    strictEqual((await kron.jobs.finished("last")).result, text.length);
  } finally {
    await kron.shutdown();
    await server.remove();
  }
  strictEqual(faults.openCount, 0);
});

test.run();
