/** Parses an export's line, and the fields that several kinds of line have. */

import { withCurrentOptions } from "../../core/older-formats/options.ts";
import { optionError, parseInteger } from "../../core/options/option-parser.ts";
import { maxInstantMs } from "../../core/time/instant.ts";
import { fromTaggedJson } from "../../core/values/json.ts";
import { KronError } from "../../primitives/errors.ts";
import { parseExactJson } from "../../primitives/exact-json.ts";
import { isPlainObject, type RawOptions } from "../../primitives/guards.ts";

import { checkLineStructure } from "../export/export-format.ts";

export function parseLine(text: string): RawOptions {
  checkLineStructure(text);

  let value: unknown;
  try {
    value = parseExactJson(text);
  } catch (error) {
    if (error instanceof KronError) throw error;
    throw new KronError("KRON_OPTION_INVALID", `Invalid JSON: ${(error as Error).message}`);
  }

  if (isPlainObject(value)) return value;
  throw new KronError("KRON_OPTION_INVALID", "Expected a JSON object");
}

/** Parses a timestamp in epoch milliseconds. Exports use null for a missing value. */
export function parseTime(value: unknown, field: string, min = 0): number | undefined {
  return value === undefined || value === null ? undefined : parseInteger(value, field, min, maxInstantMs);
}

export function optionsOf({ options }: RawOptions): RawOptions {
  if (!isPlainObject(options)) throw optionError("options", "Expected options to be an object");
  return { ...withCurrentOptions(options), payload: fromTaggedJson(options.payload) };
}
