/**
 * Describes a rejection for the `reason` field of an audit record. An error's message may quote the request, secrets
 * included, and a record can't be edited later. So the reason only uses words that Kron itself has chosen.
 */

import { routes } from "../../contract/routes.ts";
import { toSnakeCase } from "../../contract/schemas/json-codec.ts";
import { isPlainObject } from "../../primitives/guards.ts";

let knownFields: ReadonlySet<string> | undefined;

/** Returns an error's code and the field that it's about, if any, as in `KRON_OPTION_INVALID option=http.url`. */
export function errorReason(code: string, option?: unknown): string {
  knownFields ??= new Set(Object.values(routes).flatMap(({ query, body }) => fieldsIn([query?.json, body?.json])));

  // A path can end in a name that the request made up, such as a header's.
  const names: string[] = [];
  for (const name of typeof option === "string" ? option.replace(/\[\d+\]|\.\d+\b/g, "").split(".", 3) : []) {
    if (!knownFields.has(toSnakeCase(name))) break;
    names.push(toSnakeCase(name));
  }
  return names.length === 0 ? code : `${code} option=${names.join(".")}`;
}

/** Lists the property names in a JSON schema, at any depth. */
function fieldsIn(schema: unknown): string[] {
  if (Array.isArray(schema)) return schema.flatMap(fieldsIn);
  if (!isPlainObject(schema)) return [];

  const own = isPlainObject(schema.properties) ? Object.keys(schema.properties).map(toSnakeCase) : [];
  return [...own, ...Object.values(schema).flatMap(fieldsIn)];
}
