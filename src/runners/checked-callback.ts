/** Callbacks whose payloads a schema checks. Processes that define tasks and workers share this. */

import { isKronError } from "../core/errors.ts";
import { parsePayload, type StandardSchema } from "../core/payload-schema.ts";
import { NonRetriableError } from "../core/retry-errors.ts";
import { isThenable } from "../system/waiting.ts";
import type { Callback } from "./callback-context.ts";

/**
 * Calls `callback` with the payload that the schema returns. A payload that does not fit makes the run dead, as the next attempt would fail
 * too. Without a schema, this is the callback itself.
 */
export function withSchema(schema: StandardSchema | undefined, task: string, callback: Callback): Callback {
  if (schema === undefined) return callback;
  return (context) => {
    const call = (payload: unknown): unknown => callback(Object.assign(context, { payload }));
    let parsed: unknown;
    try {
      parsed = parsePayload(schema, context.payload, task);
    } catch (error) {
      throw asFinal(error);
    }
    if (!isThenable(parsed)) return call(parsed);
    return Promise.resolve(parsed).then(call, (error: unknown) => {
      throw asFinal(error);
    });
  };
}

function asFinal(error: unknown): unknown {
  if (!isKronError(error, "KRON_PAYLOAD_INVALID")) return error;
  const { code, details, message } = error;
  return Object.assign(new NonRetriableError(message), { code, details });
}
