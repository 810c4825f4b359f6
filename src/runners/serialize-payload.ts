/** Serializes payloads for commands and HTTP requests. */

import { stringifyJson } from "../core/values/json.ts";

/**
 * A serialized payload. Strings and bytes are sent as they are, other data as JSON, and null or undefined not at all.
 */
export type SerializedPayload =
  { readonly kind: "text" | "bytes" | "json"; readonly bytes: Uint8Array } | { readonly kind: "none" };

/** Serializes `value`, which must be plain data. */
export function serializePayload(value: unknown): SerializedPayload {
  if (value === undefined || value === null) return { kind: "none" };
  if (typeof value === "string") return { kind: "text", bytes: Buffer.from(value, "utf8") };
  if (value instanceof Uint8Array) return { kind: "bytes", bytes: value };
  return { kind: "json", bytes: Buffer.from(stringifyJson(value, "plain"), "utf8") };
}
