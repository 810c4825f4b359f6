/**
 * Converts values to the JSON of the HTTP API, and back. `nextRunAtMs: 1767225600000` is `next_run_at: "2026-01-01T00:00:00.000Z"` there,
 * and undefined members are null or missing. Data of users, such as payloads, is not changed.
 */

import { splitScopedId } from "../../core/model/ids.ts";
import { formatInstant, parseInstant } from "../../core/time/instant.ts";
import { describe } from "../../primitives/describe.ts";
import { KronError } from "../../primitives/errors.ts";
import type { JsonSchema, Schema } from "./schema.ts";

/** Writes `value` as JSON: the members of `schema`, with null for required ones that have no value. */
export function toJson({ json }: Schema<unknown>, value: unknown): unknown {
  return value === undefined || value === null ? null : codecOf(json).write(value);
}

/** Reads what `toJson` has written. Null becomes undefined. Throws `KRON_HTTP_FAILED` for a value of another type. */
export function fromJson<Value>({ json }: Schema<Value>, value: unknown): Value {
  return codecOf(json).read(value, "the answer") as Value;
}

/** The schema for the JSON of a value. */
export function jsonSchemaOf(schema: JsonSchema): JsonSchema {
  const { items, anyOf, properties, required } = schema as Parts;
  if (items !== undefined) return { ...schema, items: jsonSchemaOf(items) };
  if (anyOf !== undefined) return { ...schema, anyOf: anyOf.map(jsonSchemaOf) };
  if (properties === undefined) return schema;
  const members = Object.entries(properties).map(([name, member]) => [jsonName(name, member), jsonSchemaOf(member)]);
  const needed = required?.map((name) => jsonName(name, properties[name]));
  return { ...schema, properties: Object.fromEntries(members), required: needed };
}

/** `maxAttempts` as `max_attempts`, and `p50Ms` as `p50_ms`. */
export function snakeName(name: string): string {
  return name.replace(/[A-Z]|(?<=\D\D)\d+/g, (letter) => `_${letter.toLowerCase()}`);
}

/** `max_attempts` as `maxAttempts`. */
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

/** How values of one schema are written and read. */
interface Codec {
  write(value: unknown): unknown;
  read(json: unknown, what: string): unknown;
}

const codecs = new WeakMap<JsonSchema, Codec>();

/** Members with options of Kron that have no schema, because the code that reads them has better error messages. */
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
        hint: "Use the same version of Kron on both sides",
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
        // The id of a worker includes its tenant.
        else json[own] = name === "workerId" ? splitScopedId(String(member)).name : codec.write(member);
      }
      return json;
    },
    read(json) {
      const value: Record<string, unknown> = {};
      for (const { name, own, codec, isRequired } of members) {
        const member = (json as Readonly<Record<string, unknown>>)[own];
        // Other versions of Kron may not have it.
        if (member === undefined) continue;
        // Views have null for no tenant.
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
