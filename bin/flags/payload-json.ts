/** Parses payloads given on the command line. */

import { fromTaggedJson } from "../../src/core/values/json.ts";
import { KronError } from "../../src/primitives/errors.ts";
import { parseExactJson } from "../../src/primitives/exact-json.ts";
import { CommandError, ExitCode } from "../exit-codes.ts";
import { truncateText } from "../format/printable.ts";

/**
 * Parses the JSON argument called `name`, or returns undefined if it wasn't given. Throws a `CommandError` or
 * `KRON_PAYLOAD_INVALID`.
 */
export function parsePayloadOption(text: string | undefined, name = "--payload"): unknown {
  if (text === undefined) return undefined;

  // Node.js has already replaced any bytes that weren't UTF-8, so the original text is gone.
  if (text.includes("\ufffd")) {
    const hint = "Convert it, for example with iconv -f latin1 -t utf8. If you meant U+FFFD, write it as \\ufffd";
    throw new CommandError(ExitCode.USAGE, `Expected ${name} to be UTF-8, but some of it isn't`, hint);
  }

  let value: unknown;
  try {
    value = parseExactJson(text);
  } catch (error) {
    if (error instanceof KronError) throw error;
    const got = `"${truncateText(text, 60)}"`;
    throw new CommandError(
      ExitCode.USAGE,
      `Expected ${name} to be JSON, got ${got}: ${(error as Error).message}`,
      `Quote it for the shell: ${name.startsWith("-") ? `${name} ` : ""}'{"to":"ada@example.org"}'`,
    );
  }
  return fromTaggedJson(value);
}
