/** Encodes errors for the socket: `[code, message, hint, details]`, with null for a missing hint or details. */

import { AssertionError } from "../core/assert.ts";
import { cutText } from "../core/describe.ts";
import { isKronError, isKronErrorCode, KronError, messageOf } from "../core/errors.ts";
import { wellFormed } from "../core/logged-error.ts";
import { packValue } from "../journal/codec.ts";
import { fields, protocolError } from "./protocol.ts";

const textCharsMax = 4_096;
const detailsBytesMax = 16_384;

/** The tuple of `error`. Details that cannot be encoded, or are too large, are left out. */
export function errorBody(error: KronError): readonly unknown[] {
  const { code, message, hint, details } = error;
  return [code, cut(message), hint === undefined ? null : cut(hint), carried(details)];
}

/** Reads an error tuple. Throws `KRON_IPC_PROTOCOL`. */
export function readError(body: readonly unknown[]): KronError {
  fields(body, 4, "an error");
  const [code, message, hint, details] = body;
  if (typeof code !== "string" || typeof message !== "string") throw protocolError("Expected a code and a message");
  if (hint !== null && typeof hint !== "string") throw protocolError("Expected a hint to be text");
  const more = { ...(hint === null ? {} : { hint }), ...(isDetails(details) ? { details } : {}) };
  if (isKronErrorCode(code)) return new KronError(code, message, more);
  // A later version may use codes that this one does not know.
  return new KronError("KRON_INTERNAL", message, { ...more, details: { ...more.details, code: cut(code) } });
}

/** Converts any thrown value to a `KronError` for the other side. Values that are none were not expected. */
export function toKronError(thrown: unknown): KronError {
  if (isKronError(thrown)) return thrown;
  // A failed assertion must end the process, not only this request.
  if (thrown instanceof AssertionError) queueMicrotask(() => rethrow(thrown));
  return new KronError("KRON_INTERNAL", messageOf(thrown), { cause: thrown });
}

function rethrow(error: Error): never {
  throw error;
}

function isDetails(details: unknown): details is Readonly<Record<string, unknown>> {
  return typeof details === "object" && details !== null && !Array.isArray(details);
}

function carried(details: KronError["details"]): unknown {
  if (details === undefined) return null;
  try {
    const { start, end } = packValue([details]);
    return end - start <= detailsBytesMax ? details : null;
  } catch {
    // The error is complete without its details.
    return null;
  }
}

function cut(text: string): string {
  return wellFormed(cutText(text, textCharsMax));
}
