import * as assert from "uvu/assert";
import { clonableFields } from "../../src/handler/log-fields.ts";
import { suite } from "../support/suite.ts";

const test = suite("log fields");

test("a value that only has a JSON form doesn't cost a thread's log line its other fields", () => {
  const fields = { at: Temporal.Instant.from("2030-01-01T00:00Z"), count: 1 };
  assert.equal(clonableFields(fields), { at: "2030-01-01T00:00:00Z", count: 1 });
});

test.run();
