import { fc } from "./fast-check.ts";

const surrogates = { first: 0xd800, count: 0x800 };

/** Any code point, as a unit of strings. The unit `binary` of fast-check first makes a map of all of them, which takes a second. */
export const codePoint = fc
  .integer({ min: 0, max: 0x10ffff - surrogates.count })
  .map((number) => String.fromCodePoint(number < surrogates.first ? number : number + surrogates.count));
