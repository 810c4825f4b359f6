/** Reads and prints numbers on the command line. */

import { numberIn, readCount as readWhole } from "../../src/core/options/option-reader.ts";

/** A whole number from `min` to `max`, or `fallback` without the option. Throws `KRON_OPTION_INVALID`. */
export function readCount(
  text: string | undefined,
  option: string,
  fallback: number,
  min: number,
  max: number,
): number {
  return text === undefined ? fallback : readWhole(numberIn(text), option, min, max);
}

/** `512 bytes`, `64.0 KiB`, `1.2 GiB`. */
export function bytesText(bytes: number): string {
  const names = ["KiB", "MiB", "GiB", "TiB"];
  let value = bytes;
  let unit = "bytes";
  for (const name of names) {
    if (value < 1_024) break;
    value /= 1_024;
    unit = name;
  }
  return unit === "bytes" ? `${bytes} bytes` : `${value.toFixed(1)} ${unit}`;
}
