/**
 * Keeps a request that can never get through from affecting anything else. A proxy or firewall may refuse one result
 * for its size or its content, with the same statuses that it uses for everything while it's misconfigured.
 */

import { isKronError, KronError, type KronErrorCode } from "../primitives/errors.ts";
import { isUnexplained } from "./http-errors.ts";

/** The errors from a worker's transport that mean "not this content", so that resending it is pointless. */
export const refusalCodes: readonly KronErrorCode[] = ["KRON_PAYLOAD_INVALID", "KRON_OPTION_INVALID"];

/** Enough that an outage which comes and goes doesn't cost a job its result. */
const triesBeforeRefusal = 3;

export interface DoubtedRequest<Response> {
  readonly send: () => Promise<Response>;
  /** Sends the same kind of request with no content. */
  readonly probe: () => Promise<unknown>;
  /** Whether silence can be a refusal too. It takes several deadlines to tell. */
  readonly canWait: boolean;
}

/**
 * Sends a request, and rejects with `KRON_PAYLOAD_INVALID` if it keeps failing without a reason from Kron while its
 * probe succeeds. If the probe fails too, that's an outage, and the error has none of the `refusalCodes`.
 */
export async function sendOrConfirmRefusal<Response>({
  send,
  probe,
  canWait,
}: DoubtedRequest<Response>): Promise<Response> {
  for (let tries = 1; ; tries += 1) {
    try {
      return await send().catch(rethrowTokenError);
    } catch (error) {
      if (!isUnexplained(error) && !(canWait && isUnanswered(error))) throw error;

      await probe().catch(() => {
        throw new KronError("KRON_UNREACHABLE", error.message, { cause: error, hint: error.hint });
      });
      if (tries === triesBeforeRefusal) throw refusedError(error);
    }
  }
}

export interface Delivery<Item> {
  readonly send: (items: readonly Item[]) => Promise<void>;
  /** Returns what to send in place of a refused item, or undefined to drop it. */
  readonly lighten: (item: Item, error: KronError) => Item | undefined;
}

/** Sends `items` together, and bisects them after a refusal, so that only the refused item loses anything. */
export async function deliverSeparably<Item>(items: readonly Item[], delivery: Delivery<Item>): Promise<void> {
  try {
    await delivery.send(items);
  } catch (error) {
    const [first] = items;
    if (first === undefined || !isKronError(error) || !refusalCodes.includes(error.code)) throw error;

    if (items.length === 1) {
      const lighter = delivery.lighten(first, error);
      if (lighter !== undefined) await deliverSeparably([lighter], delivery);
      return;
    }

    const half = Math.ceil(items.length / 2);
    await deliverSeparably(items.slice(0, half), delivery);
    await deliverSeparably(items.slice(half), delivery);
  }
}

function isUnanswered(error: unknown): error is KronError {
  return isKronError(error, "KRON_OUTCOME_UNKNOWN") || isKronError(error, "KRON_REQUEST_TIMEOUT");
}

/** A token that can't be read says nothing about the request, and may be valid once its file is rewritten. */
function rethrowTokenError(error: unknown): never {
  if (!isKronError(error, "KRON_OPTION_INVALID") || error.details?.option !== "token") throw error;
  throw new KronError("KRON_UNAUTHORIZED", error.message, { cause: error });
}

function refusedError(cause: KronError): KronError {
  const status = cause.details?.status;
  const how = status === undefined ? "never answered it" : `refused it with status ${status}`;
  return new KronError("KRON_PAYLOAD_INVALID", `The server, or a proxy in front of it, ${how}`, {
    cause,
    hint: "Check the proxy's firewall rules, and its limit on a request's size, such as nginx's client_max_body_size",
    details: cause.details,
  });
}
