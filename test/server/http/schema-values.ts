/**
 * Generates values from a JSON Schema. Some constraints, such as string lengths, aren't enforced, so a value may be
 * invalid.
 */

import { fc } from "../../support/fast-check.ts";

interface Schema {
  readonly type?: string | readonly string[];
  readonly enum?: readonly unknown[];
  readonly anyOf?: readonly Schema[];
  readonly items?: Schema;
  readonly properties?: Readonly<Record<string, Schema>>;
  readonly required?: readonly string[];
  readonly minimum?: number;
  readonly maximum?: number;
  readonly minLength?: number;
  readonly maxLength?: number;
}

/** Strings that are valid for at least some options. */
const words = ["a", "b", "run_1", "1h", "30s", "*/5 * * * *", "2027-01-01T00:00:00Z", "UTC", "send", ""] as const;

/** Returns a generator of small values for `schema`. */
export function valuesOf(schema: Schema): fc.Arbitrary<unknown> {
  const { type, anyOf } = schema;
  if (schema.enum !== undefined) return fc.constantFrom(...schema.enum);
  if (anyOf !== undefined) return fc.oneof(...anyOf.map(valuesOf));
  if (typeof type === "object") return fc.oneof(...type.map((memberType) => valuesOf({ ...schema, type: memberType })));
  switch (type) {
    case "null":
      return fc.constant(null);
    case "boolean":
      return fc.boolean();
    case "integer":
      return fc.integer({
        min: schema.minimum ?? 0,
        max: Math.min(schema.maximum ?? 100, (schema.minimum ?? 0) + 100),
      });
    case "number":
      return fc.integer({ min: schema.minimum ?? 0, max: 100 });
    case "string":
      return fc.oneof(fc.constantFrom(...words), fc.string({ minLength: schema.minLength ?? 0, maxLength: 10 }));
    case "array":
      return fc.array(valuesOf(schema.items ?? {}), { maxLength: 3 });
    case "object":
      return objectsOf(schema);
    default:
      return fc.jsonValue({ maxDepth: 1 });
  }
}

function objectsOf({ properties, required = [] }: Schema): fc.Arbitrary<unknown> {
  if (properties === undefined)
    return fc.dictionary(fc.string({ maxLength: 5 }), fc.jsonValue({ maxDepth: 1 }), { maxKeys: 2 });
  const fields = Object.entries(properties).map(([name, schema]) => [name, valuesOf(schema)] as const);
  // Pick only a few optional fields. With all of them set, almost no timer would be valid.
  const few = fc.subarray(Object.keys(properties), { maxLength: Math.min(3, fields.length) });
  return fc.tuple(fc.record(Object.fromEntries(fields)), few).map(([full, chosen]) => {
    const names = new Set([...required, ...chosen]);
    return Object.fromEntries(Object.entries(full).filter(([name]) => names.has(name)));
  });
}
