import { randomBytes } from "node:crypto";
import { inflateRawSync } from "node:zlib";
import * as assert from "uvu/assert";
import { deflate } from "../../src/history/deflate.ts";
import { suite } from "../support/suite.ts";

const test = suite("history/deflate");

test("each result can be read alone, also if its stream has had the same bytes before", async () => {
  const text = Buffer.from("The mail to customer 4711 was sent. ".repeat(100));
  for (let round = 0; round < 4; round++) {
    const small = await deflate(text);
    assert.ok(small.length < text.length / 10);
    assert.ok(inflateRawSync(small).equals(text));
  }
});

test("calls at one time get their own bytes, also more than a stream passes on at once", async () => {
  for (let round = 0; round < 3; round++) {
    const parts = [1, 100, 16_384, 65_535, 65_536, 3 << 20].map((size) => randomBytes(size));
    const results = await Promise.all(parts.map(deflate));
    assert.equal(
      results.map((result, at) => inflateRawSync(result).equals(parts[at] as Buffer)),
      parts.map(() => true),
    );
  }
});

test("no bytes give no bytes", async () => {
  assert.is((await deflate(Buffer.alloc(0))).length, 0);
});

test.run();
