/** Serializes payloads for commands and HTTP requests. */

/** A serialized payload. Strings and bytes are sent as they are, other data as JSON, and null or undefined not at all. */
export type SerializedPayload =
  | { readonly kind: "text" | "bytes" | "json"; readonly bytes: Uint8Array }
  | { readonly kind: "none" };

/** Serializes `value`, which must be plain data. */
export function serializePayload(value: unknown): SerializedPayload {
  if (value === undefined || value === null) return { kind: "none" };
  if (typeof value === "string") return { kind: "text", bytes: Buffer.from(value, "utf8") };
  if (value instanceof Uint8Array) return { kind: "bytes", bytes: value };
  return { kind: "json", bytes: Buffer.from(JSON.stringify(value, jsonReplacer), "utf8") };
}

/** Encodes the values that JSON lacks: bigints as strings, and bytes as base64. */
function jsonReplacer(this: unknown, key: string, value: unknown): unknown {
  if (typeof value === "bigint") return value.toString();
  // For a Buffer, `value` has already been through `toJSON`, so get the original from the parent object.
  const original = (this as Readonly<Record<string, unknown>>)[key];
  return original instanceof Uint8Array ? Buffer.from(original).toString("base64") : value;
}
