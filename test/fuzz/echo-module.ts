import type { RunContext } from "../../src/index.ts";

/**
 * Returns the value in its payload's JSON string, so that the value crosses the thread boundary without having been
 * validated.
 */
export function echo({ payload, log }: RunContext<{ readonly json: string; readonly fails: boolean }>): unknown {
  const value: unknown = JSON.parse(payload.json);
  log.info("value", { value });
  if (payload.fails) throw Object.assign(new Error("failed"), { details: { value } });
  return value;
}
