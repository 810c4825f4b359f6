/** Payloads and results keep their types by every route. */

import assert from "node:assert/strict";
import { writeFileSync } from "node:fs";
import { deploy, modes, skipReasonOf } from "./support/modes.ts";
import { freshDirectory } from "./support/runtimes.ts";
import { suite } from "./support/suite.ts";
import { receivedValue, sentValue } from "./support/typed-values.ts";

for (const mode of modes) {
  const test = suite(`values in ${mode} mode`, 60_000);
  test.skipRest(skipReasonOf(mode));

  test("enqueue, trigger, and update keep a payload's types, as do results and views", async () => {
    const { kron, close } = await deploy(mode);
    try {
      kron.task("echo", ({ payload }) => payload);
      const job = await kron.enqueue("echo", sentValue, { id: "job" });
      assert.deepEqual((await job.finished()).result, receivedValue);
      assert.deepEqual((await kron.status("job"))?.payload, receivedValue);
      assert.deepEqual((await kron.timers.history("job"))[0]?.result, receivedValue);

      await kron.schedule("timer", { task: "echo", every: "1d", payload: "the timer's" });
      const resultFor = async (payload: unknown) =>
        (await (await kron.timers.trigger("timer", { payload })).finished()).result;
      assert.deepEqual(await resultFor(sentValue), receivedValue);
      assert.deepEqual(await resultFor(Buffer.of(1)), Buffer.of(1));
      assert.equal(await resultFor(null), null);
      assert.equal(await resultFor(undefined), "the timer's");

      await kron.timers.update("timer", { payload: sentValue });
      assert.deepEqual(await resultFor(undefined), receivedValue);
    } finally {
      await close();
    }
  });

  test.run();
}

const test = suite("values in modules", 60_000);

test("a module gets and returns the same types, in a thread or a process", async () => {
  const { kron, close } = await deploy("embedded");
  const module = `${freshDirectory()}-echo.mjs`;
  writeFileSync(module, "export default ({ payload }) => [payload, Buffer.isBuffer(payload.file)];");
  try {
    for (const isolate of ["thread", "process"] as const) {
      await kron.schedule(isolate, { module, isolate, after: 0, payload: sentValue });
      assert.deepEqual((await kron.jobs.finished(isolate)).result, [receivedValue, true]);
    }
  } finally {
    await close();
  }
});

test.run();
