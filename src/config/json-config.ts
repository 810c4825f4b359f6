/** Parses a config file's JSON, as a person may have typed or pasted it. */

import { quote } from "../primitives/describe.ts";
import { parseExactJson } from "../primitives/exact-json.ts";

/** A string, even an unterminated one, so that searching never restarts inside it. */
const string = String.raw`"(?:[^"\\]|\\.)*"?`;
const stringOrNoBreakSpace = new RegExp(`${string}|\u00a0`, "gs");
const stringOrBrace = new RegExp(String.raw`(${string})(\s*:)?|[{}]`, "gs");

/** Like `parseExactJson`. Also throws a `SyntaxError` for a repeated key, whose first value `JSON.parse` would drop. */
export function parseJsonConfig(pasted: string): unknown {
  // Web pages indent with no-break spaces.
  const text = pasted.replace(stringOrNoBreakSpace, (token) => (token === "\u00a0" ? " " : token));
  const value = parseExactJson(text);

  const openObjects: Set<string>[] = [];
  for (const { 0: token, 1: quoted, 2: colon, index } of text.matchAll(stringOrBrace)) {
    if (token === "{") openObjects.push(new Set());
    if (token === "}") openObjects.pop();
    if (quoted === undefined || colon === undefined) continue;

    const key = JSON.parse(quoted) as string;
    const keys = openObjects.at(-1);
    if (keys?.has(key)) {
      const line = text.slice(0, index).split(/\r\n?|\n/).length;
      throw new SyntaxError(`The key ${quote(key)} on line ${line} is already in the same object`);
    }
    keys?.add(key);
  }
  return value;
}
