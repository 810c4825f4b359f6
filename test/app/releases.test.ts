import assert from "node:assert/strict";
import { z } from "zod";
import type { Kron } from "../../src/index.ts";
import { VirtualClock } from "../../src/testing.ts";
import { createKron, freshDirectory, noop } from "../support/runtimes.ts";
import { suite } from "../support/suite.ts";

const test = suite("one release after another");

function createApp() {
  const [clock, dataDir] = [new VirtualClock(), freshDirectory()];
  let current: Kron | undefined;
  const deploy = async (define: (kron: Kron) => unknown): Promise<Kron> => {
    await current?.shutdown();
    current = createKron({ clock, dataDir });
    define(current);
    await current.start();
    return current;
  };
  return { clock, deploy, [Symbol.asyncDispose]: async () => current?.shutdown() };
}

test("a rollback doesn't kill the jobs that only the newer schema accepts", async () => {
  await using app = createApp();
  const accepting = (kind: string) => (kron: Kron) => kron.task("mail", { schema: z.literal(kind) }, noop);
  const unaware = await app.deploy(noop);
  await unaware.enqueue("mail", "junk", { id: "never-valid", after: "1m" });
  await (await app.deploy(accepting("receipt"))).enqueue("mail", "receipt", { id: "valid", after: "1m" });

  const rolledBack = await app.deploy(accepting("welcome"));
  await app.clock.advance("1h");
  assert.strictEqual((await rolledBack.jobs.get("never-valid"))?.state, "dead");

  const fixed = await app.deploy(accepting("receipt"));
  await app.clock.advance("11m");
  assert.strictEqual((await fixed.jobs.get("valid"))?.state, "completed");
});

test("a task's new name shares the pause that its old name brings into their queue", async () => {
  await using app = createApp();
  await (await app.deploy((kron) => kron.task("charge", noop))).queue("charge").pause();

  const renamed = await app.deploy((kron) => {
    kron.queue("billing", { concurrency: 50 });
    for (const name of ["charge", "billing.charge"]) kron.task(name, { queue: "billing" }, noop);
  });
  const job = await renamed.enqueue("billing.charge");
  await app.clock.advance("1m");
  assert.strictEqual((await job.get())?.state, "waiting");
});

test.run();
