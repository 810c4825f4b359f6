import { isError } from "../primitives/errors.ts";

const maxProperties = 32;
const maxPropertyChars = 1_000;

/** Returns an error's own short strings, numbers, and booleans, besides those that `toLoggedError` covers. Never throws. */
export function simplePropertiesOf(error: unknown): object {
  const isSimple = (value: unknown): boolean =>
    typeof value === "string"
      ? value.length <= maxPropertyChars
      : typeof value === "number" || typeof value === "boolean";

  try {
    // Some classes have getters for the common ones.
    const names = isError(error) ? ["code", "status", "statusCode", ...Object.keys(error).slice(0, maxProperties)] : [];
    const entries = names.map((name) => [name, Reflect.get(error as Error, name)] as const);
    return Object.fromEntries(
      entries.filter(([name, value]) => isSimple(value) && !["name", "message", "stack"].includes(name)),
    );
  } catch {
    return {};
  }
}
