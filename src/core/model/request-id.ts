/**
 * Request IDs, which make a change safe to resend over any transport. Kron's own clients number their calls within a
 * session:
 *
 *     kron_<client>_<sequence>_<oldest pending sequence>[_<milliseconds since it was first sent>]
 *
 * Any other string is a session of one call. See `state/session-table.ts`.
 */

import { ChurnSet } from "../../primitives/churn-map.ts";
import { optionError } from "../options/option-parser.ts";
import { type CallId, onlyCall, scopedClient } from "../state/session-table.ts";
import type { Tenant } from "./ids.ts";

/** Returns a call's request ID. Call it once for each time that the call is sent. */
export type RequestIdSource = () => string;

export const maxRequestIdLength = 200;

export const clientIdBytes = 10;

/** A client's end of its session. */
export class RequestSequence {
  readonly #client: string;
  readonly #clock: { monotonicMs(): number };
  readonly #pending = new ChurnSet<number>();
  #lastSequence = 0;

  /** `client` is `clientIdBytes` random bytes, in hex. */
  constructor(client: string, clock: { monotonicMs(): number }) {
    this.#client = client;
    this.#clock = clock;
  }

  /**
   * Makes one call, which `send` may resend until its promise settles. The next call then acknowledges it. `send` must
   * not throw.
   */
  call<Result>(send: (requestId: RequestIdSource) => Promise<Result>): Promise<Result> {
    const sequence = ++this.#lastSequence;
    this.#pending.add(sequence);

    let firstSentMs: number | undefined;
    const requestId = (): string => {
      const id = `kron_${this.#client}_${sequence}_${this.#pending.first() ?? sequence}`;
      const nowMs = this.#clock.monotonicMs();
      if (firstSentMs !== undefined) return `${id}_${Math.ceil(nowMs - firstSentMs)}`;
      firstSentMs = nowMs;
      return id;
    };

    const result = send(requestId);
    const acknowledge = (): void => void this.#pending.delete(sequence);
    result.then(acknowledge, acknowledge);
    return result;
  }
}

/** A parsed request ID. `ageMs` is only set for a resend within a session. */
export interface ParsedRequestId extends CallId {
  readonly ageMs: number | undefined;
}

const sessionPattern = /^kron_([0-9a-f]{20})_([1-9]\d{0,14})_(\d{1,15})(?:_(\d{1,15}))?$/;

/**
 * Parses a request ID. One that the caller chose only has to be unique within `scope`. A caller that's confined to a
 * `tenant` can only name that tenant's sessions. Throws `KRON_OPTION_INVALID`.
 */
export function parseRequestId(requestId: unknown, scope: readonly unknown[], tenant: Tenant = null): ParsedRequestId {
  validateRequestId(requestId);
  const match = sessionPattern.exec(requestId);
  if (match === null) {
    const client = scopedClient(tenant, JSON.stringify([...scope, requestId]));
    return { client, sequence: onlyCall, oldestPending: onlyCall, ageMs: undefined };
  }

  const { 1: client = "", 2: sequence, 3: oldestPending, 4: age } = match;
  const ageMs = age === undefined ? undefined : Number(age);
  return {
    client: scopedClient(tenant, client),
    sequence: Number(sequence),
    oldestPending: Number(oldestPending),
    ageMs,
  };
}

/** Throws `KRON_OPTION_INVALID` unless `id` is a valid request ID. */
export function validateRequestId(id: unknown): asserts id is string {
  if (typeof id === "string" && id !== "" && id.length <= maxRequestIdLength && id.isWellFormed()) return;
  throw optionError("requestId", `Expected requestId to be a string of 1 to ${maxRequestIdLength} characters`);
}
