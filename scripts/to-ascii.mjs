// V8 keeps every file's source in memory, at two bytes a character if even one needs that. esbuild escapes such
// characters in strings and names, but not in comments, regular expressions, or tagged templates.

import { transformSync } from "esbuild";

/** Escapes the rest of them in esbuild's output, without moving any line. Throws if that would change what the code does. */
export function toAscii(code, name) {
  const escaped = escapeAll(code);
  if (escaped === code || withPlainTemplates(escaped) === escapeAll(withPlainTemplates(code))) return escaped;
  throw new Error(
    `A tagged template in ${name} isn't ASCII, and its tag would see an escape. Interpolate that text instead`,
  );
}

/** A regular expression may already have a backslash before the character, which the escape replaces. */
function escapeAll(code) {
  return code.replace(/\\\\|\\?([\x80-\uffff])/g, (match, unit) =>
    unit === undefined ? match : `\\u${unit.charCodeAt(0).toString(16).padStart(4, "0")}`,
  );
}

/** Drops the comments, and spells out each template's raw text as a string. */
function withPlainTemplates(code) {
  return transformSync(code, { minifyWhitespace: true, supported: { "template-literal": false }, logLevel: "error" })
    .code;
}
