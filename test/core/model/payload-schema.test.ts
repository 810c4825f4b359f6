import { equal, is, match, throws } from "uvu/assert";
import {
  parsePayload,
  parseSchemaOption,
  type SchemaResult,
  type StandardSchema,
} from "../../../src/core/model/payload-schema.ts";
import { isKronError } from "../../../src/primitives/errors.ts";
import { suite } from "../../support/suite.ts";

const test = suite("payload schemas");

function schemaOf(result: SchemaResult<unknown> | Promise<SchemaResult<unknown>>): StandardSchema {
  return { "~standard": { version: 1, vendor: "test", validate: () => result } };
}

function errorOf(result: SchemaResult<unknown>): unknown[] {
  try {
    return [parsePayload(schemaOf(result), 5, "mail")];
  } catch (error) {
    return isKronError(error, "KRON_PAYLOAD_INVALID") ? [error.message, error.details] : [error];
  }
}

test("returns the schema's output, whether validation is sync or async", async () => {
  is(parsePayload(schemaOf({ value: 6 }), 5, "mail"), 6);
  is(await parsePayload(schemaOf(Promise.resolve({ value: 6 })), 5, "mail"), 6);
});

test("rejects an invalid payload with the path of each issue, up to 20", () => {
  const path = ["to", { key: "list" }, 3, Symbol("x")];
  equal(errorOf({ issues: [{ message: "too long", path }, { message: "odd" }] }), [
    'Expected payload.to.list[3]["Symbol(x)"] to match the schema for task "mail": too long',
    {
      path: 'payload.to.list[3]["Symbol(x)"]',
      issues: [
        { path: 'payload.to.list[3]["Symbol(x)"]', message: "too long" },
        { path: "payload", message: "odd" },
      ],
    },
  ]);
  match(String(errorOf({ issues: [] })[0]), /Expected payload to match .*: no reason given/);
  const many = errorOf({ issues: Array.from({ length: 21 }, () => ({ message: "odd" })) })[1];
  is((many as { issues: unknown[] }).issues.length, 20);
});

test("rejects an invalid schema", () => {
  const schema = schemaOf({ value: 5 });
  is(parseSchemaOption(schema), schema);
  const callable = Object.assign(() => 5, schema) as unknown;
  is(parseSchemaOption(callable), callable);
  throws(() => parseSchemaOption({ to: "string" }), /schema to be a Standard Schema, got an object without ~standard/);
  throws(() => parseSchemaOption(5), /got 5/);
  throws(() => parseSchemaOption(null), /got null/);
});

test.run();
