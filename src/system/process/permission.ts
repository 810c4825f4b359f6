/** Node's permission model, which `--permission` turns on. */

import { codeOf, messageOf } from "../../primitives/errors.ts";

/** Returns the flag that would have prevented `error`, or undefined if the permission model didn't cause it. */
export function deniedFlagOf(error: unknown): string | undefined {
  // Connecting to a name with several addresses fails with an error for each.
  const denial: unknown = error instanceof AggregateError ? error.errors[0] : error;
  return codeOf(denial) === "ERR_ACCESS_DENIED" ? /--allow-[a-z-]+/.exec(messageOf(denial))?.[0] : undefined;
}

export function permissionHint(flag: string): string {
  return `Add ${flag} to Node's flags, or remove --permission`;
}
