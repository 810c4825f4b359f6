/** Payload validation with zod, valibot, arktype, or any other library that implements standardschema.dev. */

import { describe } from "../../primitives/describe.ts";
import { KronError } from "../../primitives/errors.ts";
import { isPlainObject } from "../../primitives/guards.ts";
import { optionError } from "../options/option-parser.ts";
import { formatPath } from "../values/plain-data.ts";

/** A schema from any library that implements standardschema.dev. It accepts an `Input` and returns an `Output`. */
export type StandardSchema<Input = unknown, Output = Input> = {
  readonly "~standard": {
    readonly version: 1;
    readonly vendor: string;
    readonly validate: (value: unknown) => SchemaResult<Output> | Promise<SchemaResult<Output>>;
    readonly types?: { readonly input: Input; readonly output: Output } | undefined;
  };
};

/** The validated value, or the validation issues. */
export type SchemaResult<Output> =
  { readonly value: Output; readonly issues?: undefined } | { readonly issues: readonly SchemaIssue[] };

export interface SchemaIssue {
  readonly message: string;
  /** The path to the invalid value. Each segment is a key or index, optionally wrapped as `{ key }`. */
  readonly path?: readonly (PropertyKey | { readonly key: PropertyKey })[] | undefined;
}

/** The type that the schema accepts. */
export type SchemaInput<Schema extends StandardSchema> = NonNullable<Schema["~standard"]["types"]>["input"];

/** The type that the schema returns. */
export type SchemaOutput<Schema extends StandardSchema> = NonNullable<Schema["~standard"]["types"]>["output"];

/** The most issues to include in an error's details. */
const maxIssues = 20;

export function isStandardSchema(schema: unknown): schema is StandardSchema {
  // Some schemas are functions.
  const isObject = (typeof schema === "object" && schema !== null) || typeof schema === "function";
  const standard = isObject ? (schema as Partial<StandardSchema>)["~standard"] : undefined;
  return typeof standard?.validate === "function";
}

/** Validates a task's `schema` option. Throws `KRON_OPTION_INVALID`. */
export function parseSchemaOption(schema: unknown): StandardSchema {
  if (isStandardSchema(schema)) return schema;

  const got = isPlainObject(schema) ? "an object without ~standard" : describe(schema);
  const hint =
    "Use schema: z.object({ to: z.string() }), or the equivalent in valibot, arktype, or another Standard Schema library";
  throw optionError("schema", `Expected schema to be a Standard Schema, got ${got}`, hint);
}

/**
 * Validates a payload for `task` and returns the schema's output, or a promise if the schema is async. Throws or
 * rejects with `KRON_PAYLOAD_INVALID`.
 */
export function parsePayload(schema: StandardSchema, payload: unknown, task: string): unknown {
  const result = schema["~standard"].validate(payload);
  return "then" in result ? result.then((settled) => outputOf(settled, task)) : outputOf(result, task);
}

function outputOf(result: SchemaResult<unknown>, task: string): unknown {
  if (result.issues === undefined) return result.value;
  const issues = result.issues.slice(0, maxIssues).map(({ message, path = [] }) => {
    const keys = path.map((step) => (typeof step === "object" ? step.key : step));
    return { path: formatPath("payload", keys), message };
  });
  const { path, message } = issues[0] ?? { path: "payload", message: "no reason given" };
  throw new KronError("KRON_PAYLOAD_INVALID", `Expected ${path} to match the schema for task "${task}": ${message}`, {
    details: { path, issues },
  });
}
