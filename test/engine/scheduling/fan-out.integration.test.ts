import assert from "node:assert/strict";
import { setImmediate as nextTurn } from "node:timers/promises";
import { quiet } from "../../../scripts/harness/quiet.ts";
import { freshDirectory } from "../../support/runtimes.ts";
import { Kron } from "../../support/shipped.ts";
import { suite } from "../../support/suite.ts";

const test = suite("a wide fan-out", 60_000);

test("reaches its lanes over several event loop iterations, and still starts by priority", async () => {
  // A job that has no handler is logged when it reaches its lane.
  let queuedCount = 0;
  let queuedAtOnce: Promise<number> | undefined;
  const debug = (fields: object): void => {
    if (!("reason" in fields && "jobId" in fields && String(fields.jobId).startsWith("mail"))) return;
    queuedCount += 1;
    queuedAtOnce ??= nextTurn().then(() => queuedCount);
  };
  const kron = new Kron({ dataDir: freshDirectory(), logger: { ...quiet, debug, isLevelEnabled: () => true } });
  const ran: string[] = [];
  kron.task("work", ({ timerId }) => void ran.push(timerId));
  await kron.start();

  try {
    const dependsOn = ["head"];
    await kron.enqueue("work", null, { id: "head", after: "1h" });
    const routine = await kron.enqueue("work", null, { id: "routine", priority: 2, dependsOn });
    for (const batch of ["a", "b", "c"])
      await kron.enqueueMany(
        Array.from({ length: 4_000 }, (_, n) => ({ task: "mail", id: `mail-${batch}${n}`, dependsOn })),
      );
    await kron.enqueue("work", null, { id: "urgent", priority: 1, dependsOn });

    await kron.jobs.promote("head");
    await kron.jobs.finished("head");
    assert.strictEqual((await kron.queue("mail").counts()).waiting, 12_000);

    await routine.finished();
    assert.deepEqual(ran, ["head", "urgent", "routine"]);
    assert.ok(Number(await queuedAtOnce) < 12_000);
  } finally {
    await kron.shutdown();
  }
});

test.run();
