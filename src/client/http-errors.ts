/** Converts the answer of a server to a value or a `KronError`, and says whether and when a failed request is sent again. */

import { delayMs, type RetryPolicy } from "../core/model/retry.ts";
import type { Random } from "../ports.ts";
import { isKronError, isKronErrorCode, KronError, type KronErrorCode } from "../primitives/errors.ts";
import type { HttpAnswer } from "../system/net/http-connections.ts";

/** The body of an error response: JSON with at least `error`. */
export interface Refusal {
  readonly error?: unknown;
  readonly message?: unknown;
  readonly code?: unknown;
  readonly hint?: unknown;
  readonly details?: unknown;
  readonly leader_http?: unknown;
  readonly required_role?: unknown;
}

/** Error codes for responses without one, as from proxies. */
const codesByStatus: ReadonlyMap<number, KronErrorCode> = new Map([
  [400, "KRON_OPTION_INVALID"],
  [401, "KRON_UNAUTHORIZED"],
  [403, "KRON_FORBIDDEN"],
  [413, "KRON_PAYLOAD_INVALID"],
]);
const notTaken: Refusal = {
  message: "Expected a token that the server knows and that has not expired",
  hint: "Give it as the option token, as KRON_TOKEN or with --token-file; `kron token create` makes one",
};
const textCharsMax = 1_000;

/** Temporary errors. All others are final. */
const passing = [
  "KRON_UNREACHABLE",
  "KRON_DISCONNECTED",
  "KRON_DEADLINE",
  "KRON_STOPPED",
  "KRON_OUTCOME_UNKNOWN",
] as const;

/** Whether the same request may succeed later. */
export function mayPass(error: unknown): boolean {
  return isKronError(error) && passing.some((code) => code === error.code);
}

/** The JSON of an answer, undefined for an empty one. Throws `KRON_HTTP_FAILED` when it is neither. */
export function jsonOf({ status, body }: Pick<HttpAnswer, "status" | "body">): unknown {
  if (body.length === 0) return undefined;
  try {
    return JSON.parse(new TextDecoder("utf-8", { fatal: true }).decode(body));
  } catch (cause) {
    throw new KronError("KRON_HTTP_FAILED", `Expected JSON from the server, got something else with status ${status}`, {
      cause,
      hint: "Something other than Kron may answer at this address; check the option server",
      details: { status },
    });
  }
}

/** The error in a response; an empty object when the body is no JSON. */
export function refusalOf(answer: Pick<HttpAnswer, "status" | "body">): Refusal {
  try {
    const value = jsonOf(answer);
    return typeof value === "object" && value !== null ? value : {};
  } catch {
    // Proxies send HTML pages. The status is enough.
    return {};
  }
}

/** The `KronError` for an error response. */
export function refusedWith(status: number, refusal: Refusal): KronError {
  // A server tells callers without a valid token nothing else.
  const {
    code,
    message: own,
    error,
    hint,
    details,
    required_role: role,
  } = { ...(status === 401 && notTaken), ...refusal };
  const text = textOf(own) ?? textOf(error) ?? `The server refused with status ${status}`;
  const known = typeof code === "string" && isKronErrorCode(code) ? code : undefined;
  // All other answers of Kron with this status have a code.
  const isNotKron = status === 404 && known === undefined;
  const tip = isNotKron ? "Check the address of the server, also its path" : hint;
  const message = role === undefined ? text : `Expected a token of the role ${String(role)}, got another`;
  return new KronError(known ?? codesByStatus.get(status) ?? "KRON_HTTP_FAILED", message, {
    ...(typeof tip === "string" && { hint: tip }),
    details: { status, ...(typeof details === "object" && details) },
  });
}

function textOf(value: unknown): string | undefined {
  return typeof value === "string" && value !== "" ? value.slice(0, textCharsMax) : undefined;
}

// The wait before a failed request is sent again. It grows with each failure, and random jitter spreads the retries of workers.

const policy: RetryPolicy = {
  maxAttempts: Number.MAX_SAFE_INTEGER,
  backoff: "exponential",
  baseMs: 200,
  maxDelayMs: 15_000,
  jitter: true,
};
/** The shortest wait, as the jitter can be close to 0. */
const waitMsMin = 20;

/** Counts failures in a row. */
export class Backoff {
  readonly #seed: number;
  #failures = 0;

  constructor(random: Random) {
    const bytes = random.bytes(4);
    this.#seed = new DataView(bytes.buffer, bytes.byteOffset, 4).getUint32(0);
  }

  /** Notes a failure. Returns the milliseconds to wait before the next try. */
  failed(): number {
    this.#failures += 1;
    return waitMsMin + delayMs(policy, this.#failures + 1, this.#seed);
  }

  succeeded(): void {
    this.#failures = 0;
  }
}
