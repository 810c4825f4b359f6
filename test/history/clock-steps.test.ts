import * as assert from "uvu/assert";
import { VirtualClock } from "../../src/testing.ts";
import { createKron, freshDirectory } from "../support/runtimes.ts";
import { suite } from "../support/suite.ts";

const test = suite("retention across clock steps");

for (const start of ["1970-01-01T00:01:00Z", "2020-01-01T00:00:00Z"]) {
  for (const history of [undefined, { age: "1h" }]) {
    test(`a job that finishes at ${start} keeps its ID for ${history?.age ?? "the default time"}`, async () => {
      const clock = new VirtualClock(start);
      const dataDir = freshDirectory();
      const boot = async () => {
        const kron = createKron({ dataDir, clock });
        kron.task("provision", () => undefined);
        await kron.start();
        return kron;
      };
      let kron = await boot();
      const enqueue = async () => (await kron.enqueue("provision", null, { id: "once", history })).isDuplicate;
      const prune = async () => {
        await clock.advance("2m");
        await kron.enqueue("provision");
        await kron.checkpoint();
      };
      await enqueue();
      await prune();

      clock.stepWallClock("20000d");
      await prune();
      await kron.shutdown();
      kron = await boot();
      await prune();
      assert.is(await enqueue(), true);
      assert.is((await kron.jobs.history("once")).length, 1);

      clock.suspend("31d");
      await prune();
      await prune();
      assert.is(await enqueue(), false);
      await kron.shutdown();
    });
  }
}

test.run();
