/** Returns a shallow copy of `object` without its undefined properties. */
export function omitUndefined(object: object): Record<string, unknown> {
  return Object.fromEntries(Object.entries(object).filter(([, value]) => value !== undefined));
}
