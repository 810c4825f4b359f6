/** Converts log lines of attempts so that they can be sent to another thread or process. Nothing here throws. */

import { inspect } from "node:util";
import { wellFormed } from "../core/logged-error.ts";
import { checkPayload } from "../core/payload.ts";
import { copyPayload } from "../core/payload-copy.ts";
import { cutText } from "../core/utf8.ts";

const fieldsBytesMax = 64 * 1024;
const textCharsMax = 16 * 1024;

/** Fields of a log line for another thread: unchanged where they can be cloned, as are errors, otherwise as text. */
export function clonableFields(fields: object): object {
  try {
    return structuredClone(fields);
  } catch {
    return { text: textOf(fields) };
  }
}

/** Fields of a log line for another process: unchanged where they are plain data, otherwise as text. */
export function plainFields(fields: object): unknown {
  try {
    checkPayload(fields, "fields", fieldsBytesMax);
    return copyPayload(fields);
  } catch {
    return { text: textOf(fields) };
  }
}

/** The text as valid UTF-8, cut to the maximum length. */
export function plainText(text: string): string {
  return wellFormed(cutText(text, textCharsMax));
}

function textOf(fields: object): string {
  try {
    return plainText(inspect(fields, { depth: 4, maxStringLength: 1_000, breakLength: Number.POSITIVE_INFINITY }));
  } catch {
    // A getter or a proxy threw.
    return "fields that cannot be read";
  }
}
