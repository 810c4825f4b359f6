import assert from "node:assert/strict";
import { LargePayloads } from "../../../../src/core/state/items/large-payloads.ts";
import type { Location, PayloadFiles } from "../../../../src/core/state/items/payload-files.ts";
import { suite } from "../../../support/suite.ts";

const test = suite("large payloads");

test("a scan fetches further ahead with each read, and passes over timers without a payload", () => {
  const fetched: number[][] = [];
  const files: Partial<PayloadFiles> = {
    retain: () => undefined,
    needsFetch: () => true,
    read: (location, ahead = (): Location[] => []) => {
      fetched.push([location, ...ahead()].map(({ position }) => position));
      return Uint8Array.of(0);
    },
  };
  const payloads = new LargePayloads(files as PayloadFiles);
  for (const itemIndex of [0, 1, 2, 3, 5, 6, 100, 101])
    payloads.restore(itemIndex, { file: 1, position: itemIndex, size: 1_000, checksum: 0 });

  for (const itemIndex of [0, 2, 100]) payloads.peek(itemIndex);
  assert.deepEqual(fetched, [[0, 1], [2, 3, 5], [100]]);
});

test.run();
