/**
 * Sends a `Client`'s single jobs, in shared requests where it can. See `EnqueueCombiner`.
 *
 * A request that keeps getting no response may be too much for a proxy because of one job. Its jobs can't simply be sent
 * alone, because it may have taken effect. So we **withdraw** it, by sending its request ID with no jobs. The server
 * either repeats its answer to the original, or records an empty one, which the original would get if it still arrived.
 */

import { AsyncLocalStorage } from "node:async_hooks";
import type { RouteInput, RouteOutput } from "../contract/routes.ts";
import { maxCombinedIdLength, maxCombinedPayloadBytes } from "../core/options/batch-size.ts";
import { EnqueueCombiner } from "../handles/enqueue-combiner.ts";
import type { Clock } from "../ports.ts";
import { KronError } from "../primitives/errors.ts";
import { resolvesWithin } from "../system/waiting.ts";
import type { ConnectionSettings } from "./connection-options.ts";
import type { CallOverrides } from "./server-calls.ts";

type Request = RouteInput<"job.enqueue">;
type Results = RouteOutput<"job.enqueue">;
type TokenSource = ConnectionSettings["token"];

export interface EnqueueSenderDeps {
  /** Makes one call, with its own request ID. */
  readonly send: (request: Request, overrides: CallOverrides<"job.enqueue">) => Promise<Results>;
  readonly token: TokenSource;
  readonly clock: Clock;
  readonly deadlineMs: number;
}

interface SingleJob {
  readonly job: Request["jobs"][number];
  readonly traceparent: string | undefined;
  /** What the token source returned to this job's caller. */
  readonly bearer: string | undefined;
  /** Asks the source again, as that caller. */
  readonly token: TokenSource;
}

/** One lost response is usually a failover. */
const lossesBeforeWithdrawing = 2;
const maxPayloadTextLength = 4 * Math.floor(maxCombinedPayloadBytes / 3);

export class EnqueueSender {
  readonly #deps: EnqueueSenderDeps;
  readonly #combiner = new EnqueueCombiner<SingleJob, Results[number]>({
    send: (jobs) => this.#send(jobs),
    canCombine,
    canShare: (a, b) => a.bearer === b.bearer,
  });

  constructor(deps: EnqueueSenderDeps) {
    this.#deps = deps;
  }

  /** Sends a job that no call in flight conflicts with. */
  enqueue(job: SingleJob["job"], traceparent: string | undefined): Promise<Results> {
    const { token } = this.#deps;
    const result = token();
    if (typeof result !== "object") return this.#combiner.enqueue({ job, traceparent, bearer: result, token });

    // A function may choose the token by its caller's async context, such as the customer whose request is being served.
    const boundToken = AsyncLocalStorage.bind(token);
    return this.#inTime(result).then((bearer) =>
      this.#combiner.enqueue({ job, traceparent, bearer, token: boundToken }),
    );
  }

  async #inTime<Token>(token: Promise<Token>): Promise<Token> {
    const { clock, deadlineMs } = this.#deps;
    if (await resolvesWithin(clock, Promise.allSettled([token]), deadlineMs)) return token;
    throw new KronError("KRON_REQUEST_TIMEOUT", `The token function didn't return within ${deadlineMs} ms`, {
      details: { deadlineMs },
    });
  }

  #send(singles: readonly SingleJob[]): Promise<Results> {
    const { traceparent, bearer, token } = singles[0] as SingleJob;
    const request = singles.every((single) => single.traceparent === traceparent)
      ? { jobs: singles.map(({ job }) => job), traceparent }
      : { jobs: singles.map((single) => ({ ...single.job, traceparent: single.traceparent })) };

    let tryCount = 0;
    return this.#deps.send(request, {
      token: () => (tryCount++ === 0 ? bearer : token()),
      inputAfter: (lostCount) => (singles.length > 1 && lostCount >= lossesBeforeWithdrawing ? { jobs: [] } : request),
    });
  }
}

/** A job with dependencies would keep the others from starting in the entry that creates them. */
function canCombine({ job: { id, payload, encodedPayload = "", dependsOn } }: SingleJob): boolean {
  const isSmall = payload === undefined && encodedPayload.length <= maxPayloadTextLength;
  return isSmall && dependsOn === undefined && JSON.stringify(id).length <= maxCombinedIdLength;
}
