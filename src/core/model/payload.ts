/**
 * Payloads and results. See `encoded-value.ts` for how they're stored, and `plain-data.ts` for what they can contain.
 */

import { KronError } from "../../primitives/errors.ts";
import { asBuffer, parseBase64 } from "../values/built-ins.ts";
import { decodeValue, type EncodedValue, encodeValue, parseUntrustedValue } from "../values/encoded-value.ts";
import { tooLargeError } from "../values/plain-data.ts";

/** The size limit for an encoded payload. */
export const maxPayloadBytes = 4 * 1024 * 1024;

/** The size limit for an encoded result. */
export const maxResultBytes = 256 * 1024;

/** Encodes a payload, or returns undefined if there's none. Throws `KRON_PAYLOAD_INVALID`. */
export function encodePayload(payload: unknown, label = "payload"): EncodedValue | undefined {
  return encodeValue(payload, label, maxPayloadBytes);
}

/**
 * Validates a payload and returns it as plain data that the caller can no longer change. Throws `KRON_PAYLOAD_INVALID`.
 */
export function copyPayload(payload: unknown): unknown {
  return decodeValue(encodePayload(payload));
}

/** Returns a payload's bytes in base64, which is how Kron's own clients and workers carry it in JSON. */
export function formatPayloadText(payload: EncodedValue | undefined): string | undefined {
  return payload?.length ? asBuffer(payload).toString("base64") : undefined;
}

/** The inverse of `formatPayloadText`, for text from anyone. Throws `KRON_PAYLOAD_INVALID`. */
export function parsePayloadText(text: unknown): EncodedValue {
  if (typeof text === "string" && text.length > 4 * Math.ceil(maxPayloadBytes / 3))
    throw tooLargeError("payload", maxPayloadBytes);

  const bytes = typeof text === "string" ? parseBase64(text) : undefined;
  if (bytes === undefined)
    throw new KronError("KRON_PAYLOAD_INVALID", "Expected an encoded payload to be padded base64");
  // Copy it, because a small Buffer keeps its whole pool in memory.
  return parseUntrustedValue(new Uint8Array(bytes), "payload", maxPayloadBytes);
}

/** Decodes the payload in text that this process formatted. */
export function decodePayloadText(text: string): unknown {
  return decodeValue(parseBase64(text) as EncodedValue);
}

/**
 * Marks a run that has no payload, even though its item has since been given one. No value is encoded as zero bytes.
 */
export const noPayload = new Uint8Array(0) as EncodedValue;

/**
 * What a handler returned. `result` is undefined if it returned nothing, or if `note` explains why the value can't be
 * stored.
 */
export interface StoredResult {
  readonly result: EncodedValue | undefined;
  readonly note?: string | undefined;
}

/** Encodes a handler's return value. Never throws, because the work has succeeded either way. */
export function encodeResult(value: unknown): StoredResult {
  try {
    return { result: encodeValue(value, "result", maxResultBytes) };
  } catch (error) {
    return { result: undefined, note: error instanceof KronError ? error.message : "The result could not be read" };
  }
}
