/** Checks a request's query and body against their JSON schemas. */

import { Ajv, type ErrorObject, type ValidateFunction } from "ajv";
import type { JsonSchema } from "../../contract/schemas/schema.ts";
import { optionHint } from "../../core/options/option-parser.ts";
import type { KronErrorCode } from "../../primitives/errors.ts";
import { errorReason } from "../audit/error-reason.ts";
import { HttpError } from "./call.ts";

/**
 * Throws an `HttpError` describing the first validation error. Query checks also coerce strings to numbers, booleans,
 * and arrays, in place.
 */
export type Check = (value: unknown) => void;

// Formats are only for documentation, and nullable enums use union types.
const ajvOptions = { strict: true, allowUnionTypes: true, validateFormats: false, strictTypes: false } as const;

/** Creates validators from JSON schemas. */
export class Validator {
  readonly #strict = new Ajv(ajvOptions);
  readonly #coercing = new Ajv({ ...ajvOptions, coerceTypes: "array" });

  /** Rejects with 422, like Kron for Python. Without a schema, the body must be absent or an empty object. */
  body(schema: JsonSchema = emptyObjectSchema, code: KronErrorCode = "KRON_OPTION_INVALID"): Check {
    return createCheck(this.#strict, schema, { status: 422, code, subject: "the body" });
  }

  /** Rejects with 400. */
  query(schema: JsonSchema): Check {
    return createCheck(this.#coercing, schema, { status: 400, code: "KRON_OPTION_INVALID", subject: "the query" });
  }
}

const emptyObjectSchema: JsonSchema = { type: "object", properties: {}, additionalProperties: false };

interface Rejection {
  readonly status: number;
  readonly code: KronErrorCode;
  readonly subject: string;
}

/** Compiles the schema on first use, because most servers use only a few routes. */
function createCheck(ajv: Ajv, schema: JsonSchema, rejection: Rejection): Check {
  let isValid: ValidateFunction | undefined;
  return (value = {}) => {
    isValid ??= ajv.compile(schema);
    if (!isValid(value)) throw validationError(rejection, isValid.errors, schema);
  };
}

function validationError(
  { status, code, subject }: Rejection,
  errors: readonly ErrorObject[] | null | undefined,
  schema: JsonSchema,
): HttpError {
  const [first] = errors ?? [];
  const unknown: unknown = first?.params.additionalProperty;
  const fieldPath = (first?.instancePath ?? "").replace(/^\//, "").replaceAll("/", ".");
  const where = fieldPath === "" ? subject : `${fieldPath} in ${subject}`;
  const audited = { outcome: "error", reason: errorReason("KRON_OPTION_INVALID", fieldPath) } as const;

  if (typeof unknown !== "string") {
    const allowed: unknown = first?.params.allowedValues;
    const hint = Array.isArray(allowed) && {
      hint: `Use one of ${allowed.filter((value) => value !== null).join(", ")}`,
    };
    const error = `${where} ${first?.message ?? "is not valid"}`;
    return new HttpError(status, { error, code, ...hint }, {}, audited);
  }

  const hint =
    fieldPath === "" ? optionHint(unknown, new Set(Object.keys(schema.properties as JsonSchema))) : undefined;
  const error = `${where} has an unknown field: ${JSON.stringify(unknown.slice(0, 60))}`;
  return new HttpError(status, { error, code, ...(hint !== undefined && { hint }) }, {}, audited);
}
