/**
 * Builders for JSON schemas that carry their TypeScript types. A single declaration provides request validation, the
 * handler's input type, and the OpenAPI entry.
 *
 * They follow JSON Schema 2020-12, as OpenAPI 3.1 does. A builder may only use keywords that `findViolation` knows.
 *
 * TypeBox won't do, because its types aren't `readonly`, and don't allow `undefined` for optional properties.
 */

export type JsonSchema = Readonly<Record<string, unknown>>;

declare const valueType: unique symbol;

export interface Schema<Value> {
  readonly json: JsonSchema;
  /** Whether a property with this schema may be omitted. */
  readonly isOptional?: boolean;
  readonly [valueType]?: Value;
}

export interface ObjectSchema<Value> extends Schema<Value> {
  readonly json: JsonSchema & {
    readonly properties: Readonly<Record<string, JsonSchema>>;
    readonly required: readonly string[];
  };
}

export interface Optional<Value> extends Schema<Value> {
  readonly isOptional: true;
}

/** The TypeScript type that a schema describes. */
export type ValueOf<S> = S extends Schema<infer Value> ? Value : never;

type Fields = Readonly<Record<string, Schema<unknown>>>;
type OptionalNames<M extends Fields> = {
  [Name in keyof M]: M[Name] extends Optional<unknown> ? Name : never;
}[keyof M];

/** The object type described by the property schemas `M`. */
export type ObjectOf<M extends Fields> = {
  readonly [Name in Exclude<keyof M, OptionalNames<M>>]: ValueOf<M[Name]>;
} & { readonly [Name in OptionalNames<M>]?: ValueOf<M[Name]> | undefined };

/** String length limits. */
export interface LengthLimits {
  readonly min?: number;
  readonly max?: number | undefined;
}

/** A string. Its length is measured in code points. */
export function string(description = "", { min, max }: LengthLimits = {}): Schema<string> {
  return {
    json: {
      type: "string",
      ...descriptionKeyword(description),
      ...(min !== undefined && { minLength: min }),
      ...(max !== undefined && { maxLength: max }),
    },
  };
}

/** An instant: epoch milliseconds in JavaScript, and an RFC 3339 string in JSON. */
export function instant(description = ""): Schema<number> {
  return { json: { type: "string", ...descriptionKeyword(description), format: "date-time" } };
}

/** An integer from `min` to `max`, inclusive. */
export function integer(description = "", min = 0, max = Number.MAX_SAFE_INTEGER): Schema<number> {
  return { json: { type: "integer", ...descriptionKeyword(description), minimum: min, maximum: max } };
}

/** A number that is at least `min`. */
export function number(description = "", min = 0): Schema<number> {
  return { json: { type: "number", ...descriptionKeyword(description), minimum: min } };
}

/** A group's name, in any form that `parseGroup` accepts. */
export function groupName(description: string): Schema<string | number> {
  return either<string, number>(string("", { min: 1, max: 200 }), { json: { type: "number" } }, description);
}

/** A duration in any format that `parseDuration` accepts. */
export function duration(description = "A duration string, or milliseconds", minMs = 0): Schema<string | number> {
  return either(
    string("Such as `30s`, `1h30m` or `PT1H30M`", { max: 100 }),
    number("Milliseconds", minMs),
    description,
  );
}

/** A boolean. */
export function boolean(description = ""): Schema<boolean> {
  return { json: { type: "boolean", ...descriptionKeyword(description) } };
}

/** One of several strings. */
export function oneOf<const Choice extends string>(choices: readonly Choice[], description = ""): Schema<Choice> {
  return { json: { type: "string", ...descriptionKeyword(description), enum: [...choices] } };
}

/** Any JSON value. */
export function anything(description = ""): Schema<unknown> {
  return { json: descriptionKeyword(description) };
}

/** An unvalidated value that Kron produces itself. The schema only carries its TypeScript type. */
export function typed<Value>(description = ""): Schema<Value> {
  return { json: descriptionKeyword(description) };
}

/**
 * Ties a schema to the type that it describes, as in `schemaOf<Health>()(object({ … }))`. HTTP only sends the properties
 * that a schema has, so one that's missing, extra, or of another type fails to compile. The error names it.
 */
export function schemaOf<Value>() {
  return <Described>(schema: Schema<Described> & Agreeing<Mismatches<Value, Described, "value">>): Schema<Value> => ({
    json: schema.json,
  });
}

type Agreeing<Paths> = [Paths] extends [never] ? unknown : { readonly disagreesWithItsTypeAt: Paths };

/** The paths at which `Value` and the type of its schema differ. An object needs the properties of every variant. */
type Mismatches<Value, Described, Path extends string> = unknown extends Described
  ? never
  : [Described] extends [readonly (infer DescribedItem)[]]
    ? [Value] extends [readonly (infer Item)[]]
      ? Mismatches<Item, DescribedItem, `${Path}[]`>
      : Path
    : [Described] extends [object]
      ? PropertyMismatches<Value, Described, Path>
      : [Value] extends [Described]
        ? never
        : Path;

type PropertyMismatches<Value, Described, Path extends string, Name = NamesOf<Value> | NamesOf<Described>> =
  // An open object allows any properties.
  string extends keyof Described
    ? never
    : Name extends NamesOf<Value> & NamesOf<Described> & string
      ? Mismatches<PropertyOf<Value, Name>, PropertyOf<Described, Name>, `${Path}.${Name}`>
      : `${Path}.${Name & string}`;

type NamesOf<Variants> = Variants extends unknown ? keyof Variants : never;
type PropertyOf<Variants, Name> = Variants extends unknown
  ? Exclude<Variants[Name & keyof Variants], null | undefined>
  : never;

/** An array. */
export function array<Item>(items: Schema<Item>, description = "", max?: number): Schema<readonly Item[]> {
  return {
    json: {
      type: "array",
      ...descriptionKeyword(description),
      items: items.json,
      ...(max !== undefined && { maxItems: max }),
    },
  };
}

/** An object with these properties and no others. */
export function object<M extends Fields>(fields: M): ObjectSchema<ObjectOf<M>> & { readonly fields: M } {
  const entries = Object.entries(fields);
  return {
    fields,
    json: {
      type: "object",
      properties: Object.fromEntries(entries.map(([name, field]) => [name, field.json])),
      required: entries.filter(([, field]) => field.isOptional !== true).map(([name]) => name),
      additionalProperties: false,
    },
  };
}

/** Omits properties from an object schema. */
export function without<Value, Name extends string>(
  { json }: ObjectSchema<Value>,
  ...omitted: readonly Name[]
): ObjectSchema<Omit<Value, Name>> {
  const properties = Object.fromEntries(
    Object.entries(json.properties).filter(([name]) => !omitted.includes(name as Name)),
  );
  return { json: { ...json, properties, required: json.required.filter((name) => name in properties) } };
}

/** An object with arbitrary properties, for values whose parser gives better error messages than a schema would. */
export function openObject(description = ""): Schema<Readonly<Record<string, unknown>>> {
  return { json: { type: "object", ...descriptionKeyword(description) } };
}

/** Also allows null, which may be undefined in JavaScript. */
export function nullable<Value>(schema: Schema<Value>): Schema<Value | null | undefined> {
  const { json } = schema;
  // A schema without a type already accepts null.
  if (typeof json.type !== "string") return json.anyOf === undefined ? schema : either(schema, nullSchema);
  const choices = json.enum as readonly unknown[] | undefined;
  return { json: { ...json, type: [json.type, "null"], ...(choices !== undefined && { enum: [...choices, null] }) } };
}

/** Marks a property as optional. */
export function optional<Value>(schema: Schema<Value>): Optional<Value> {
  return { ...schema, isOptional: true };
}

/** A value that matches either schema. */
export function either<A, B>(first: Schema<A>, second: Schema<B>, description = ""): Schema<A | B> {
  return { json: { ...descriptionKeyword(description), anyOf: [first.json, second.json] } };
}

const nullSchema: Schema<null> = { json: { type: "null" } };

function descriptionKeyword(description: string): JsonSchema {
  return description === "" ? {} : { description };
}
