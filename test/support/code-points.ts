import { fc } from "./fast-check.ts";

const surrogates = { first: 0xd800, count: 0x800 };

/**
 * Any non-surrogate code point, for use as a string unit. fast-check's own `binary` unit takes a second to build its
 * table.
 */
export const codePoint = fc
  .integer({ min: 0, max: 0x10ffff - surrogates.count })
  .map((number) => String.fromCodePoint(number < surrogates.first ? number : number + surrogates.count));
