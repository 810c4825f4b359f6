/** When many attempts finish together with large results, each log entry must still fit in a frame. */

import * as assert from "uvu/assert";
import { packCopy } from "../../../src/journal/format/codec.ts";
import { EngineRig } from "../../support/engine-rig.ts";
import { suite } from "../../support/suite.ts";

const test = suite("large results");

const attempts = 900;
const maxEntryBytes = 4 * 2 ** 20;

/** Starts many attempts that all finish when `go` is called. */
async function startBlockedAttempts(finish: () => unknown): Promise<{ rig: EngineRig; go: () => void }> {
  const rig = new EngineRig({ concurrency: attempts });
  let go = (): void => undefined;
  const released = new Promise<void>((resolve) => {
    go = resolve;
  });
  await rig.add("t", { every: "1h", overlap: "allow", retry: false }, () => released.then(finish));
  await rig.settle(Promise.all(Array.from({ length: attempts }, () => rig.commands.trigger("t"))));
  return { rig, go };
}

function longestEntry(rig: EngineRig): number {
  return Math.max(...rig.store.entries().map((entry) => packCopy(entry).length));
}

test.slow("splits errors with long messages and stacks across entries", async () => {
  const { rig, go } = await startBlockedAttempts(() => {
    const error = new Error("m".repeat(4_000));
    error.stack = "s".repeat(16_000);
    throw error;
  });
  go();
  await rig.clock.advance("1s");
  assert.is(rig.view("t").deadCount, attempts);
  assert.ok(longestEntry(rig) < maxEntryBytes);
});

test("splits results that piled up while the disk was full across entries", async () => {
  const { rig, go } = await startBlockedAttempts(() => "r".repeat(16_000));
  rig.log.isFull = true;
  go();
  await rig.clock.advance("1s");
  rig.log.isFull = false;
  await rig.clock.advance("5s");
  assert.is(rig.view("t").succeededCount, attempts);
  assert.ok(longestEntry(rig) < maxEntryBytes);
});

test.run();
