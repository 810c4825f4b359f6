/** Checks requests against the schemas of their routes. Only this file uses the validator. */

import { Ajv, type ErrorObject, type ValidateFunction } from "ajv";
import type { JsonSchema } from "../../api/schema.ts";
import { optionHint } from "../../core/options/option-reader.ts";
import { Refusal } from "./refusal.ts";

/** Throws a `Refusal` with the first error. In a query, it also converts numbers and flags. */
export type Check = (value: unknown) => void;

// Formats are only documentation. In an enum, `null` stands beside its type.
const shared = { strict: true, allowUnionTypes: true, validateFormats: false, strictTypes: false } as const;

/** Creates checks from schemas. */
export class Validator {
  readonly #strict = new Ajv(shared);
  readonly #reading = new Ajv({ ...shared, coerceTypes: true });

  /** Refuses with 422, like Kron for Python. Without a schema, only an empty object or no body is valid. */
  body(schema: JsonSchema = noMembers): Check {
    return checkWith(this.#strict, schema, 422, "the body");
  }

  /** Refuses with 400. */
  query(schema: JsonSchema): Check {
    return checkWith(this.#reading, schema, 400, "the query");
  }
}

const noMembers: JsonSchema = { type: "object", properties: {}, additionalProperties: false };

/** A schema is compiled when it is first needed, because most servers use only a few routes. */
function checkWith(ajv: Ajv, schema: JsonSchema, status: number, what: string): Check {
  let isValid: ValidateFunction | undefined;
  return (value = {}) => {
    isValid ??= ajv.compile(schema);
    if (!isValid(value)) throw wrong(status, what, isValid.errors, schema);
  };
}

function wrong(
  status: number,
  what: string,
  errors: readonly ErrorObject[] | null | undefined,
  schema: JsonSchema,
): Refusal {
  const [first] = errors ?? [];
  const unknown: unknown = first?.params.additionalProperty;
  const place = (first?.instancePath ?? "").replace(/^\//, "").replaceAll("/", ".");
  const where = place === "" ? what : `${place} in ${what}`;
  if (typeof unknown !== "string") {
    return new Refusal(status, { error: `${where} ${first?.message ?? "is not valid"}`, code: "KRON_OPTION_INVALID" });
  }
  const hint = place === "" ? optionHint(unknown, new Set(Object.keys(schema.properties as JsonSchema))) : undefined;
  const error = `${where} has a member that is not known: ${JSON.stringify(unknown.slice(0, 60))}`;
  return new Refusal(status, { error, code: "KRON_OPTION_INVALID", ...(hint !== undefined && { hint }) });
}
