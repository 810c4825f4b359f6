/** Checks a request's query and body against their JSON schemas. */

import { type Constraints, findViolation, type Violation } from "../../contract/schemas/find-violation.ts";
import type { JsonSchema } from "../../contract/schemas/schema.ts";
import { optionHint } from "../../core/options/option-parser.ts";
import type { KronErrorCode } from "../../primitives/errors.ts";
import { errorReason } from "../audit/error-reason.ts";
import { HttpError } from "./call.ts";

/** Throws an `HttpError` describing the first violation. */
export type Check = (value: unknown) => void;

const emptyObjectSchema: JsonSchema = { type: "object", properties: {}, additionalProperties: false };

/** Rejects with 422, like Kron for Python. Without a schema, the body must be absent or an empty object. */
export function createBodyCheck(schema = emptyObjectSchema, code: KronErrorCode = "KRON_OPTION_INVALID"): Check {
  return (body = {}) => validate(body, schema, { status: 422, code, subject: "the body" });
}

/** Rejects with 400. It first converts strings to numbers, booleans, and arrays, in place. */
export function createQueryCheck(schema: JsonSchema): Check {
  const fields = Object.entries((schema as Constraints).properties ?? {});
  return (value = {}) => {
    const query = value as Record<string, unknown>;
    for (const [name, field] of fields) {
      if (query[name] !== undefined) query[name] = fromQueryValue(query[name], field);
    }
    validate(query, schema, { status: 400, code: "KRON_OPTION_INVALID", subject: "the query" });
  };
}

/** Anything that can't be converted passes through, to be rejected. A repeated parameter is already an array. */
function fromQueryValue(value: unknown, { type, items = {} }: Constraints): unknown {
  if (type === "array") return [value].flat().map((item) => fromQueryValue(item, items));
  if (type === "boolean" && (value === "true" || value === "false")) return value === "true";

  const isNumeric = type === "integer" || type === "number";
  return isNumeric && typeof value === "string" && value !== "" ? Number(value) : value;
}

interface Rejection {
  readonly status: number;
  readonly code: KronErrorCode;
  readonly subject: string;
}

function validate(value: unknown, schema: JsonSchema, { status, code, subject }: Rejection): void {
  const violation = findViolation(value, schema);
  if (violation === undefined) return;

  const fieldPath = violation.path.join(".");
  const where = fieldPath === "" ? subject : `${fieldPath} in ${subject}`;
  const hint = hintFor(violation);
  const body = { error: `${where} ${describeViolation(violation)}`, code, ...(hint !== undefined && { hint }) };
  throw new HttpError(status, body, {}, { outcome: "error", reason: errorReason("KRON_OPTION_INVALID", fieldPath) });
}

function describeViolation({ keyword, schema, property = "" }: Violation): string {
  const descriptions: Record<Violation["keyword"], string> = {
    type: `must be ${schema.type}`,
    enum: "must be equal to one of the allowed values",
    minimum: `must be >= ${schema.minimum}`,
    maximum: `must be <= ${schema.maximum}`,
    minLength: `must NOT have fewer than ${schema.minLength} characters`,
    maxLength: `must NOT have more than ${schema.maxLength} characters`,
    maxItems: `must NOT have more than ${schema.maxItems} items`,
    required: `must have required property '${property}'`,
    additionalProperties: `has an unknown field: ${JSON.stringify(property.slice(0, 60))}`,
  };
  return descriptions[keyword];
}

function hintFor({ keyword, path, schema, property = "" }: Violation): string | undefined {
  if (keyword === "enum") return `Use one of ${schema.enum?.filter((choice) => choice !== null).join(", ")}`;
  if (keyword !== "additionalProperties" || path.length > 0) return undefined;
  return optionHint(property, new Set(Object.keys(schema.properties ?? {})));
}
