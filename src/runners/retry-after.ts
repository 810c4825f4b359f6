import type { IncomingHttpHeaders } from "node:http";
import { parseHttpDate } from "../core/time/instant.ts";
import { systemClock } from "../system/system.ts";

/**
 * Returns the delay that a response's `Retry-After` header asks for, as a decimal number of seconds, or undefined if
 * the header is missing or invalid (RFC 9110, 10.2.3). A date is compared with the response's `Date` header if there is
 * one, since the server's clock may differ.
 */
export function parseRetryAfter({ "retry-after": value = "", date = "" }: IncomingHttpHeaders): string | undefined {
  // The standard only allows whole seconds, but some servers send fractions.
  if (/^\d+(\.\d+)?$/.test(value)) return String(Math.min(Math.ceil(Number(value)), Number.MAX_SAFE_INTEGER));

  const untilMs = parseHttpDate(value);
  if (untilMs === undefined) return undefined;
  const delayMs = untilMs - (parseHttpDate(date) ?? systemClock().nowMs());
  return String(Math.max(0, Math.ceil(delayMs / 1_000)));
}
