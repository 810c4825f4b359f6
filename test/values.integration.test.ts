/** Payloads and results keep their types by every route. */

import assert from "node:assert/strict";
import { writeFileSync } from "node:fs";
import { deploy } from "./support/modes.ts";
import { freshDirectory } from "./support/runtimes.ts";
import { suite } from "./support/suite.ts";
import { receivedValue, sentValue } from "./support/typed-values.ts";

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
