import { equal, is } from "uvu/assert";
import { packCopy, unpackHardState } from "../../src/journal/format/codec.ts";
import { suite } from "../support/suite.ts";

const test = suite("hard-state");

const read = (bytes: Uint8Array) => unpackHardState(bytes, 0, bytes.length);

test("unpackHardState() requires an array that starts with three non-negative integers", () => {
  equal(read(packCopy([1, 2, 3])), [1, 2, 3]);
  for (const invalid of [7, [1, 2], [-1, 2, 3], [1, "2", 3], [1, 2, 0.5]]) {
    is(read(packCopy(invalid)), undefined, JSON.stringify(invalid));
  }
  is(read(Uint8Array.of(0xc1)), undefined, "invalid MessagePack");
});

test.run();
