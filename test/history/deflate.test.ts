import { createHash, randomBytes } from "node:crypto";
import { inflateRawSync } from "node:zlib";
import * as assert from "uvu/assert";
import { deflate } from "../../src/history/deflate.ts";
import { suite } from "../support/suite.ts";

const test = suite("history compression");

test("each result inflates independently, even when a reused stream has seen the same bytes", async () => {
  const text = Buffer.from("The mail to customer 4711 was sent. ".repeat(100));
  for (let round = 0; round < 4; round++) {
    const compressed = await deflate(text);
    assert.ok(compressed.length < text.length / 10);
    assert.ok(inflateRawSync(compressed).equals(text));
  }
});

test("concurrent calls get their own output, even when it spans several chunks", async () => {
  for (let round = 0; round < 3; round++) {
    const parts = [1, 100, 16_384, 65_535, 65_536, 3 << 20].map((size) => randomBytes(size));
    const results = await Promise.all(parts.map(deflate));
    assert.equal(
      results.map((result, at) => inflateRawSync(result).equals(parts[at] as Buffer)),
      parts.map(() => true),
    );
  }
});

test("random bytes are stored as they are, but not if they repeat, or are mixed with text", async () => {
  const noise = createHash("shake256", { outputLength: 200_000 }).update("seed").digest();
  const inputs = [
    noise,
    Buffer.alloc(200_000, noise.subarray(0, 9_000)),
    Buffer.concat([noise, Buffer.from(noise.toHex())]),
  ];

  const results = await Promise.all(inputs.map(deflate));
  assert.ok(results.every((result, at) => inflateRawSync(result).equals(inputs[at] as Buffer)));

  const [stored = 0, repeated = 1, mixed = 1] = results.map(({ length }, at) => length / (inputs[at] as Buffer).length);
  assert.ok(stored >= 1 && stored < 1.001 && repeated < 0.1 && mixed < 0.8, `${[stored, repeated, mixed]}`);
});

test("empty input produces empty output", async () => {
  assert.is((await deflate(Buffer.alloc(0))).length, 0);
});

test.run();
