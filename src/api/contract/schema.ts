/**
 * JSON schemas with their TypeScript types. One declaration gives the check of a request, the type for its handler, and its place in the
 * OpenAPI document.
 *
 * The schemas use only words that JSON Schema 2020-12 (OpenAPI 3.1) and draft 7 (the validator) have in common.
 */

/** A JSON schema. */
export type JsonSchema = Readonly<Record<string, unknown>>;

declare const valueType: unique symbol;

/** A schema for values of the type `Value`. */
export interface Schema<Value> {
  readonly json: JsonSchema;
  /** Whether a member with this schema may be missing. */
  readonly isOptional?: boolean;
  readonly [valueType]?: Value;
}

/** A schema for objects. */
export interface ObjectSchema<Value> extends Schema<Value> {
  readonly json: JsonSchema & {
    readonly properties: Readonly<Record<string, JsonSchema>>;
    /** Members that must be present. */
    readonly required: readonly string[];
  };
}

/** A member that may be missing. */
export interface Optional<Value> extends Schema<Value> {
  readonly isOptional: true;
}

/** The type of the values of a schema. */
export type ValueOf<S> = S extends Schema<infer Value> ? Value : never;

type Members = Readonly<Record<string, Schema<unknown>>>;
type OptionalNames<M extends Members> = {
  [Name in keyof M]: M[Name] extends Optional<unknown> ? Name : never;
}[keyof M];

/** The object that has the members `M`. */
export type ObjectOf<M extends Members> = {
  readonly [Name in Exclude<keyof M, OptionalNames<M>>]: ValueOf<M[Name]>;
} & { readonly [Name in OptionalNames<M>]?: ValueOf<M[Name]> | undefined };

/** The limits of a string. */
export interface TextLimits {
  readonly min?: number;
  readonly max?: number | undefined;
}

/** A text. Lengths are in code points. */
export function text(description = "", { min, max }: TextLimits = {}): Schema<string> {
  return {
    json: {
      type: "string",
      ...described(description),
      ...(min !== undefined && { minLength: min }),
      ...(max !== undefined && { maxLength: max }),
    },
  };
}

/** An instant in epoch milliseconds. In JSON it is a string as in RFC 3339. */
export function instant(description = ""): Schema<number> {
  return { json: { type: "string", ...described(description), format: "date-time" } };
}

/** A whole number from `min` to `max`. */
export function count(description = "", min = 0, max = Number.MAX_SAFE_INTEGER): Schema<number> {
  return { json: { type: "integer", ...described(description), minimum: min, maximum: max } };
}

/** Any number. */
export function number(description = "", min = 0): Schema<number> {
  return { json: { type: "number", ...described(description), minimum: min } };
}

/** A duration as users write it. `parseDuration` reads it. */
export function duration(description = "A duration: text, or milliseconds"): Schema<string | number> {
  return either(text("Such as `30s`, `1h30m` or `PT1H30M`", { max: 100 }), count("Milliseconds"), description);
}

/** True or false. */
export function flag(description = ""): Schema<boolean> {
  return { json: { type: "boolean", ...described(description) } };
}

/** One of several strings. */
export function choice<const Choice extends string>(choices: readonly Choice[], description = ""): Schema<Choice> {
  return { json: { type: "string", ...described(description), enum: [...choices] } };
}

/** Any JSON value. */
export function anything(description = ""): Schema<unknown> {
  return { json: described(description) };
}

/** A value that Kron creates itself. It has a type, and needs no check. */
export function gives<Value>(description = ""): Schema<Value> {
  return { json: described(description) };
}

/** An array. */
export function list<Item>(items: Schema<Item>, description = "", max?: number): Schema<readonly Item[]> {
  return {
    json: { type: "array", ...described(description), items: items.json, ...(max !== undefined && { maxItems: max }) },
  };
}

/** An object with exactly these members. */
export function object<M extends Members>(members: M): ObjectSchema<ObjectOf<M>> & { readonly members: M } {
  const entries = Object.entries(members);
  return {
    members,
    json: {
      type: "object",
      properties: Object.fromEntries(entries.map(([name, member]) => [name, member.json])),
      required: entries.filter(([, member]) => member.isOptional !== true).map(([name]) => name),
      additionalProperties: false,
    },
  };
}

/** An object without some of its members. */
export function without<Value, Name extends string>(
  { json }: ObjectSchema<Value>,
  ...left: readonly Name[]
): ObjectSchema<Omit<Value, Name>> {
  const properties = Object.fromEntries(
    Object.entries(json.properties).filter(([name]) => !left.includes(name as Name)),
  );
  return { json: { ...json, properties, required: json.required.filter((name) => name in properties) } };
}

/** An object with any members. The code that reads them has better error messages than a schema. */
export function openObject(description = ""): Schema<Readonly<Record<string, unknown>>> {
  return { json: { type: "object", ...described(description) } };
}

/** A value of `schema`, or null. In JavaScript it may be undefined instead. */
export function nullable<Value>(schema: Schema<Value>): Schema<Value | null | undefined> {
  const { json } = schema;
  // A schema without a type accepts null already.
  if (typeof json.type !== "string") return json.anyOf === undefined ? schema : either(schema, nothing);
  const choices = json.enum as readonly unknown[] | undefined;
  return { json: { ...json, type: [json.type, "null"], ...(choices !== undefined && { enum: [...choices, null] }) } };
}

/** A member that may be absent. */
export function optional<Value>(schema: Schema<Value>): Optional<Value> {
  return { ...schema, isOptional: true };
}

/** A value of either schema. */
export function either<A, B>(one: Schema<A>, other: Schema<B>, description = ""): Schema<A | B> {
  return { json: { ...described(description), anyOf: [one.json, other.json] } };
}

const nothing: Schema<null> = { json: { type: "null" } };

function described(description: string): JsonSchema {
  return description === "" ? {} : { description };
}
