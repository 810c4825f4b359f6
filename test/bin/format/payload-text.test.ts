import * as assert from "uvu/assert";
import { truncateToFit } from "../../../bin/commands/process/mcp-results.ts";
import { abridge } from "../../../bin/format/abridge.ts";
import { formatJson } from "../../../bin/format/output.ts";
import { payloadPreview } from "../../../bin/format/timer-text.ts";
import { formatIndentedJson } from "../../../src/text/format.ts";
import { suite } from "../../support/suite.ts";

const test = suite("payload text");
const typed = { at: new Date(0), id: 1n, file: Buffer.from("hi") };
const long = "x".repeat(300_000);

test("dates, bigints, and buffers survive previews and truncation", () => {
  assert.is(payloadPreview(typed, 200), formatJson(typed));

  const truncated = truncateToFit({ typed, [long]: long }, 4_000) as { readonly typed: unknown };
  assert.equal(truncated.typed, typed);
});

test("abridge() bounds every shape of value", () => {
  const items = Array<number>(10_000).fill(1);
  for (const value of [long, items, { ...items }, { [long]: items }, items.map(() => []), [Buffer.from(long)]])
    assert.ok(formatJson(abridge(value, 100)).length < 1_000);
});

test("a preview hides a URL's password wherever the payload is cut", () => {
  for (let length = 3_950; length < 4_000; length++)
    assert.not.match(payloadPreview({ token: "x".repeat(length), url: "pg://ada:hunter2@db" }) ?? "", "hun");
});

test("only small values are indented", () => {
  assert.equal([formatIndentedJson([1]), formatIndentedJson(undefined)], ["[\n  1\n]", ""]);
  assert.is(formatIndentedJson([long]), JSON.stringify([long]));
});

test.run();
