/**
 * Converts values to and from the HTTP API's JSON format, where `nextRunAtMs: 1767225600000` becomes `next_run_at:
 * "2026-01-01T00:00:00.000Z"` and undefined properties are null or omitted. User data, such as payloads, is left untouched.
 */

import { splitScopedId } from "../../core/model/ids.ts";
import { formatInstant, parseInstant } from "../../core/time/instant.ts";
import { describe } from "../../primitives/describe.ts";
import { KronError } from "../../primitives/errors.ts";
import type { JsonSchema, Schema } from "./schema.ts";

/** Encodes the properties of `value` that the schema declares. Required properties without a value become null. */
export function toJson({ json }: Schema<unknown>, value: unknown): unknown {
  return value === undefined || value === null ? null : codecOf(json).write(value);
}

/** The inverse of `toJson`. Null becomes undefined. Throws `KRON_HTTP_FAILED` on a type mismatch. */
export function fromJson<Value>({ json }: Schema<Value>, value: unknown): Value {
  return codecOf(json).read(value, "the response") as Value;
}

/** Returns the schema that describes a value after `toJson`. */
export function jsonSchemaOf(schema: JsonSchema): JsonSchema {
  const { items, anyOf, properties, required } = schema as Parts;
  if (items !== undefined) return { ...schema, items: jsonSchemaOf(items) };
  if (anyOf !== undefined) return { ...schema, anyOf: anyOf.map(jsonSchemaOf) };
  if (properties === undefined) return schema;
  const members = Object.entries(properties).map(([name, member]) => [jsonName(name, member), jsonSchemaOf(member)]);
  const needed = required?.map((name) => jsonName(name, properties[name]));
  return { ...schema, properties: Object.fromEntries(members), required: needed };
}

/** Converts `maxAttempts` to `max_attempts`, and `p50Ms` to `p50_ms`. */
export function snakeName(name: string): string {
  return name.replace(/[A-Z]|(?<=\D\D)\d+/g, (letter) => `_${letter.toLowerCase()}`);
}

/** Converts `max_attempts` to `maxAttempts`. */
export function camelName(name: string): string {
  return name.replace(/_([a-z])/g, (_, letter: string) => letter.toUpperCase());
}

interface Parts {
  readonly type?: string | readonly string[];
  readonly format?: string;
  readonly items?: JsonSchema;
  readonly anyOf?: readonly JsonSchema[];
  readonly properties?: Readonly<Record<string, JsonSchema>>;
  readonly required?: readonly string[];
}

interface Codec {
  write(value: unknown): unknown;
  read(json: unknown, what: string): unknown;
}

const codecs = new WeakMap<JsonSchema, Codec>();

/** Properties that hold Kron options. They have no schema, because the option parser gives better error messages. */
const optionMembers: ReadonlySet<string> = new Set(["options", "retry", "jitter"]);
const optionCodec: Codec = {
  write: (value) => renamed(value, snakeName),
  read: (json) => renamed(json ?? undefined, camelName),
};

function renamed(value: unknown, rename: (name: string) => string): unknown {
  if (typeof value !== "object" || value === null) return value;
  const members = Object.entries(value).map(([name, member]) => [
    rename(name),
    optionMembers.has(camelName(name)) ? renamed(member, rename) : member,
  ]);
  return Object.fromEntries(members);
}

function codecOf(schema: JsonSchema): Codec {
  let codec = codecs.get(schema);
  if (codec === undefined) {
    codec = makeCodec(schema);
    codecs.set(schema, codec);
  }
  return codec;
}

function makeCodec(schema: JsonSchema): Codec {
  const { type, anyOf } = schema as Parts;
  const types = [type ?? []].flat();
  const { write, read } = partsCodec(schema);
  return {
    write,
    read(json, what) {
      if (json === null && (anyOf !== undefined || types.includes("null"))) return undefined;
      if (types.length === 0 || types.some((one) => isOfType(json, one))) return read(json, what);
      throw new KronError("KRON_HTTP_FAILED", `Expected ${what} to be of type ${types[0]}, got ${describe(json)}`, {
        hint: "Use the same Kron version on the client and the server",
      });
    },
  };
}

function partsCodec({ format, items, properties, required = [] }: Parts): Codec {
  if (format === "date-time") return instantCodec;
  if (items !== undefined) return listCodec(codecOf(items));
  return properties === undefined ? plainCodec : objectCodec(properties, required);
}

const plainCodec: Codec = { write: (value) => value, read: (json) => json };

const instantCodec: Codec = {
  write: (value) => (typeof value === "number" ? formatInstant(value) : value),
  read: (json, what) => parseInstant(json as string, what),
};

function listCodec(item: Codec): Codec {
  return {
    // Anything else is sent as is, so that the server rejects it with a proper error.
    write: (value) => (Array.isArray(value) ? value.map((one) => item.write(one)) : value),
    read: (json, what) => (json as readonly unknown[]).map((one) => item.read(one, what)),
  };
}

function objectCodec(properties: Readonly<Record<string, JsonSchema>>, required: readonly string[]): Codec {
  const members = Object.entries(properties).map(([name, schema]) => ({
    name,
    own: jsonName(name, schema),
    codec: optionMembers.has(name) ? optionCodec : codecOf(schema),
    isRequired: required.includes(name),
  }));
  return {
    write(value) {
      const json: Record<string, unknown> = {};
      for (const { name, own, codec, isRequired } of members) {
        const member = (value as Readonly<Record<string, unknown>>)[name];
        if (member === undefined || member === null) {
          if (isRequired || member === null) json[own] = null;
        }
        // Worker IDs are prefixed with their tenant internally.
        else json[own] = name === "workerId" ? splitScopedId(String(member)).name : codec.write(member);
      }
      return json;
    },
    read(json) {
      const value: Record<string, unknown> = {};
      for (const { name, own, codec, isRequired } of members) {
        const member = (json as Readonly<Record<string, unknown>>)[own];
        // Other Kron versions may not send this property.
        if (member === undefined) continue;
        // Views use null, not undefined, for "no tenant".
        const read = name === "tenant" ? member : codec.read(member, own);
        if (read !== undefined || isRequired) value[name] = read;
      }
      return value;
    },
  };
}

function jsonName(name: string, schema: JsonSchema | undefined): string {
  if (name === "tenant") return "tenant_id";
  return snakeName(schema?.format === "date-time" ? name.replace(/Ms$/, "") : name);
}

function isOfType(json: unknown, type: string): boolean {
  switch (type) {
    case "array":
      return Array.isArray(json);
    case "integer":
      return Number.isSafeInteger(json);
    case "object":
      return typeof json === "object" && json !== null && !Array.isArray(json);
    default:
      return typeof json === type;
  }
}
