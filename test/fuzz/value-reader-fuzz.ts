/** Compares the value reader with msgpackr, on values as any client may encode them, and on damaged ones. */

import { deepStrictEqual, ok } from "node:assert/strict";
import { asBuffer } from "../../src/core/values/built-ins.ts";
import { encodeTrusted } from "../../src/core/values/encoded-value.ts";
import { unpack } from "../../src/core/values/msgpack.ts";
import { readMsgpack } from "../../src/core/values/msgpack-reader.ts";
import { maxDepth, type ScanFault, scanMsgpack } from "../../src/core/values/msgpack-scan.ts";
import { isKronError } from "../../src/primitives/errors.ts";
import type { Seeded } from "../support/seeded.ts";
import { randomMsgpack } from "./mutate.ts";

/** With this in front, a value is too large for the reader to copy. */
const padding = Buffer.concat([Buffer.of(0x92), encodeTrusted(new Uint8Array(20_000))]);
const texts = ["", "a", "id", "name", "__proto__", "constructor", "0", "\0", "\ufeff", "é", "日本", "🎉"];
const textLengths = [0, 0, 0, 0, 1, 2, 3, 22, 29, 30, 31, 120, 128, 250, 510];
/** The type byte and the size of each kind of number, and the header and size of each kind of timestamp. */
const fixedSizes: readonly (readonly [header: readonly number[], size: number])[] = [
  ...[4, 8, 1, 2, 4, 8, 1, 2, 4, 8].map((size, index) => [[0xca + index], size] as const),
  [[0xd6, 0xff], 4],
  [[0xd7, 0xff], 8],
  [[0xc7, 12, 0xff], 12],
];

export async function fuzzRound(random: Seeded): Promise<string> {
  const value = random.chance(0.2) ? randomMsgpack(random, 4) : randomValue(random, 3);
  const levels = random.chance(0.05) ? random.pick([maxDepth - 2, maxDepth - 1, maxDepth, 100_000]) : 0;
  let bytes: Buffer = Buffer.concat([Buffer.alloc(levels, 0x91), value]);
  for (let left = random.pick([0, 0, 1, 1, 3]); left > 0; left--) bytes = damaged(bytes, random);
  return compareWithMsgpackr(random.chance(0.1) ? Buffer.concat([padding, bytes]) : bytes);
}

/**
 * Throws unless the reader returns what msgpackr does. It may only refuse instead if Kron would never have stored
 * these bytes.
 */
export function compareWithMsgpackr(bytes: Uint8Array): "valid" | `${"read" | "refused"}: ${ScanFault}` {
  const fault = scanMsgpack(bytes, 0, bytes.length);
  let actual: unknown;
  try {
    actual = readMsgpack(bytes);
  } catch (error) {
    if (fault === undefined || !isKronError(error, "KRON_PAYLOAD_INVALID")) throw error;
    return `refused: ${fault}`;
  }

  // msgpackr reads ahead to the end of the underlying buffer, so it gets one of its own.
  const expected = unpack(asBuffer(new Uint8Array(bytes)), 0, bytes.length);
  deepStrictEqual(actual, expected);
  ok(Buffer.compare(encodeTrusted(actual), encodeTrusted(expected)) === 0, "the keys are in the same order");
  return fault === undefined ? "valid" : `read: ${fault}`;
}

function randomValue(random: Seeded, depth: number): Uint8Array {
  const kind = random.int(depth === 0 ? 3 : 0, 7);
  const count = random.pick([0, 1, 2, 3, 5, depth === 1 ? 33 : 17]);
  const children = (): Uint8Array[] => Array.from({ length: count }, () => randomValue(random, depth - 1));

  if (kind === 0) return Buffer.concat([header(count, [0x90, 16], [0, 0xdc, 0xdd], random), ...children()]);
  if (kind <= 2) {
    const pairs = children().flatMap((child) => [randomText(random), child]);
    return Buffer.concat([header(count, [0x80, 16], [0, 0xde, 0xdf], random), ...pairs]);
  }
  if (kind === 3) return randomText(random);
  if (kind === 4) return Buffer.concat([header(count, [0, 0], [0xc4, 0xc5, 0xc6], random), noise(count, random)]);
  if (kind === 5) return Buffer.of(random.pick([0xc0, 0xc2, 0xc3, random.int(0, 0x7f), random.int(0xe0, 0xff)]));

  const [start, size] = random.pick(fixedSizes);
  return Buffer.concat([Buffer.from(start), noise(size, random)]);
}

function randomText(random: Seeded): Uint8Array {
  const suffix = random.chance(0.8) ? random.int(0, 5_000).toString(36) : "";
  const text = Buffer.from("x".repeat(random.pick(textLengths)) + random.pick(texts) + suffix);
  return Buffer.concat([header(text.length, [0xa0, 32], [0xd9, 0xda, 0xdb], random), text]);
}

/** Encodes a length, usually in the shortest form. `types` are for 1, 2, and 4 bytes, or 0 if there's no such form. */
function header(
  length: number,
  [fixType, fixLimit]: readonly [type: number, limit: number],
  types: readonly number[],
  random: Seeded,
): Uint8Array {
  if (length < fixLimit && random.chance(0.9)) return Buffer.of(fixType + length);

  const form = random.int(length < 256 && types[0] !== 0 ? 0 : 1, 2);
  const bytes = Buffer.alloc(1 + (1 << form), types[form]);
  bytes.writeUIntBE(length, 1, 1 << form);
  return bytes;
}

function noise(length: number, random: Seeded): Uint8Array {
  return Uint8Array.from({ length }, () => random.pick([0, 0, 0x7f, 0x80, 0xff, random.int(0, 255)]));
}

function damaged(bytes: Buffer, random: Seeded): Buffer {
  const at = random.int(0, bytes.length);
  if (random.chance(0.2)) return bytes.subarray(0, at);

  const inserted = Buffer.of(random.pick([random.int(0, 255), random.int(0xc0, 0xdf)]));
  return Buffer.concat([bytes.subarray(0, at), inserted, bytes.subarray(at + random.pick([0, 1, 1, 1, 2]))]);
}
