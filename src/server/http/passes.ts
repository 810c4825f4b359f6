/**
 * Checks the tokens of requests that stay open: polls, streams, long lists, slow bodies and attached applications. A token may be revoked,
 * expire or lose rights meanwhile. So it is checked again before anything is done or sent, and from time to time while nothing is.
 */

import type { CancelWait, Clock } from "../../ports.ts";
import { type Authenticator, allows, type Identity, type Refusal as NoIdentity, type Role } from "../auth/identity.ts";
import { type Arrival, unauthorized } from "./gate.ts";
import type { Refusal } from "./refusal.ts";

/** The right of one admitted request to continue. */
export interface Pass {
  /** The owner of the token, as of the last check. */
  readonly identity: Identity;
  /** Checks the token again. Once it has returned a refusal, it always does. */
  refusal(): Refusal | undefined;
  /** Calls `end` once when the token no longer allows the request, unless the result was called before. */
  watch(end: (refusal: Refusal) => void): () => void;
}

/** A check counts for this time, so most requests need no second one. */
const freshMs = 1;
/** Time between two checks of the requests that wait. */
const watchMs = 250;

type Found = Map<string | undefined, Identity | NoIdentity>;

/** The passes of one server. */
export class Passes {
  readonly #authenticator: Authenticator;
  readonly #clock: Clock;
  readonly #watched = new Set<(found: Found) => void>();
  #cancelWait: CancelWait | undefined;

  constructor(authenticator: Authenticator, clock: Clock) {
    this.#authenticator = authenticator;
    this.#clock = clock;
  }

  /** The pass of a request that was admitted now with the identity `admitted`, for a route that needs `required`. */
  issue({ headers: { authorization }, remoteAddress }: Arrival, admitted: Identity, required: Role | "anyone"): Pass {
    let checkedAtMs = this.#clock.monotonicMs();
    let refusal: Refusal | undefined;
    const check = (known?: Found): Refusal | undefined => {
      const nowMs = this.#clock.monotonicMs();
      if (refusal !== undefined || required === "anyone" || nowMs - checkedAtMs < freshMs) return refusal;
      checkedAtMs = nowMs;
      const found = known?.get(authorization) ?? this.#authenticator.authenticate(authorization, remoteAddress);
      known?.set(authorization, found);
      if ("refusal" in found) refusal = unauthorized(found.refusal);
      else if (allows(found.role, required) && [null, admitted.tenant].includes(found.tenant)) {
        // The request keeps its tenant, also if the token now has all.
        pass.identity = { ...found, tenant: admitted.tenant };
      } else refusal = unauthorized("the token has another role or tenant now");
      return refusal;
    };
    const pass = {
      identity: admitted,
      refusal: () => check(),
      watch: (end: (refusal: Refusal) => void) => {
        const watcher = (known: Found): void => {
          const found = check(known);
          if (found !== undefined && this.#watched.delete(watcher)) end(found);
        };
        this.#watched.add(watcher);
        this.#checkLater();
        return () => void this.#watched.delete(watcher);
      },
    };
    return pass;
  }

  #checkLater(): void {
    const checkAll = (): void => {
      this.#cancelWait = undefined;
      // Thousands of workers may share one token.
      const known: Found = new Map();
      for (const watcher of this.#watched) watcher(known);
      if (this.#watched.size > 0) this.#checkLater();
    };
    this.#cancelWait ??= this.#clock.wakeAfter(watchMs, checkAll, false);
  }
}

/** Throws the refusal of a pass, if it has one. */
export function confirm(pass: Pick<Pass, "refusal">): void {
  const refusal = pass.refusal();
  if (refusal !== undefined) throw refusal;
}
