/**
 * Validates a value against a schema from `schema.ts`, for every transport. Each one words its own errors.
 *
 * It only knows the keywords that those builders use. A general validator such as Ajv takes about 100 ms to load and
 * compile its first schema, which every app and command would pay.
 */

import type { JsonSchema } from "./schema.ts";

type TypeName = "string" | "number" | "integer" | "boolean" | "null" | "array" | "object";

/** The keywords that constrain a value. `format` is only documentation. */
export interface Constraints {
  readonly type?: TypeName | readonly TypeName[];
  readonly enum?: readonly unknown[];
  readonly anyOf?: readonly Constraints[];
  readonly minimum?: number;
  readonly maximum?: number;
  readonly minLength?: number;
  readonly maxLength?: number;
  readonly items?: Constraints;
  readonly maxItems?: number;
  readonly properties?: Readonly<Record<string, Constraints>>;
  readonly required?: readonly string[] | undefined;
  readonly additionalProperties?: false;
}

/** A part of a value that doesn't satisfy its schema. */
export interface Violation {
  readonly keyword: Exclude<keyof Constraints, "anyOf" | "items" | "properties">;
  /** The names and indexes that lead to the part. */
  readonly path: readonly (string | number)[];
  readonly value: unknown;
  readonly schema: Constraints;
  /** The property that the part lacks, or shouldn't have. */
  readonly property?: string;
}

/** Returns the first violation, or undefined if `value` is valid. A property that's undefined counts as missing. */
export function findViolation(value: unknown, schema: Constraints | JsonSchema): Violation | undefined {
  const constraints = schema as Constraints;
  const keyword = findBrokenKeyword(value, constraints);
  if (keyword !== undefined) return { keyword, path: [], value, schema: constraints };

  const { anyOf, items, properties } = constraints;
  if (anyOf !== undefined) return findInUnion(value, anyOf);
  if (items !== undefined && Array.isArray(value)) return findInItems(value, items);
  return properties !== undefined && isObject(value) ? findInProperties(value, constraints) : undefined;
}

function findBrokenKeyword(value: unknown, schema: Constraints): Violation["keyword"] | undefined {
  const { type, minimum, maximum, minLength, maxLength, maxItems } = schema;
  if (type !== undefined && !hasType(value, type)) return "type";
  if (schema.enum?.includes(value) === false) return "enum";

  if (typeof value === "number") {
    if (maximum !== undefined && value > maximum) return "maximum";
    if (minimum !== undefined && value < minimum) return "minimum";
  } else if (typeof value === "string") {
    if (maxLength !== undefined && isLongerThan(value, maxLength)) return "maxLength";
    if (minLength !== undefined && !isLongerThan(value, minLength - 1)) return "minLength";
  }
  return maxItems !== undefined && Array.isArray(value) && value.length > maxItems ? "maxItems" : undefined;
}

function hasType(value: unknown, type: TypeName | readonly TypeName[]): boolean {
  if (typeof type !== "string") return type.some((each) => hasType(value, each));

  switch (type) {
    case "number":
      return Number.isFinite(value);
    case "integer":
      return Number.isInteger(value);
    case "null":
      return value === null;
    case "array":
      return Array.isArray(value);
    case "object":
      return isObject(value);
    default:
      return typeof value === type;
  }
}

function isObject(value: unknown): value is Readonly<Record<string, unknown>> {
  return typeof value === "object" && value !== null && !Array.isArray(value);
}

/** JSON Schema counts code points, each of which is one or two of a string's code units. */
function isLongerThan(text: string, length: number): boolean {
  return text.length > length && (text.length > 2 * length || [...text].length > length);
}

/** If no alternative matches, reports the first one's violation. */
function findInUnion(value: unknown, alternatives: readonly Constraints[]): Violation | undefined {
  let first: Violation | undefined;
  for (const alternative of alternatives) {
    const violation = findViolation(value, alternative);
    if (violation === undefined) return undefined;
    first ??= violation;
  }
  return first;
}

function findInItems(array: readonly unknown[], schema: Constraints): Violation | undefined {
  for (const [index, item] of array.entries()) {
    const violation = findViolation(item, schema);
    if (violation !== undefined) return { ...violation, path: [index, ...violation.path] };
  }
  return undefined;
}

function findInProperties(value: Readonly<Record<string, unknown>>, schema: Constraints): Violation | undefined {
  const { properties = {}, required = [], additionalProperties } = schema;
  const missing = required.find((name) => value[name] === undefined);
  if (missing !== undefined) return { keyword: "required", path: [], value, schema, property: missing };

  const names = Object.keys(value);
  const unknown = names.find((name) => additionalProperties === false && !Object.hasOwn(properties, name));
  if (unknown !== undefined) return { keyword: "additionalProperties", path: [], value, schema, property: unknown };

  for (const name of names) {
    const violation = value[name] === undefined ? undefined : findViolation(value[name], properties[name] ?? {});
    if (violation !== undefined) return { ...violation, path: [name, ...violation.path] };
  }
  return undefined;
}
