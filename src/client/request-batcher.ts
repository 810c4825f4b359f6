/**
 * Sends the calls that are made in one turn of the event loop as one request (see `contract/batch.ts`). It sits below the
 * retry loop, so each call keeps its own deadline, redirects, and resends.
 *
 * A batch is only a shortcut. If it's refused as a whole, by an older server or by a proxy, each call is sent alone, which
 * is safe because they all have request IDs.
 */

import { type BatchedPath, batchPath, maxBatchBodyBytes, maxCallsPerBatch, pollPath } from "../contract/batch.ts";
import { formatAddress } from "../core/options/option-parser.ts";
import type { CancelWait, Clock } from "../ports.ts";
import { ignoreErrors } from "../primitives/errors.ts";
import { atEndOfTurn } from "../system/system.ts";
import type { ServerAddress } from "./connection-options.ts";
import { type ResponseContent, transientStatuses } from "./http-errors.ts";

/** Calls can only share a request if they agree on all of these. */
export interface Destination {
  readonly to: ServerAddress;
  readonly bearer: string | undefined;
  /** Empty, or a query string with its question mark. */
  readonly query: string;
}

export interface BatchedCall extends Destination {
  readonly path: BatchedPath;
  /** The body, as tagged JSON. */
  readonly json: string;
  /** Whether it's worth a batch even if no other call joins it. */
  readonly prefersBatch: boolean;
  readonly signal: AbortSignal;
}

export interface RequestBatcherDeps {
  readonly post: (
    destination: Destination,
    path: string,
    body: Buffer,
    signal: AbortSignal,
  ) => Promise<ResponseContent>;
  readonly clock: Clock;
}

interface Queued {
  readonly call: BatchedCall;
  readonly resolve: (response: ResponseContent | undefined) => void;
  readonly reject: (error: unknown) => void;
}

/** One item of `batchResponse`, as JSON. */
interface CallResponse {
  readonly status: number;
  readonly retry_after?: number;
  readonly body: unknown;
}

/**
 * Callers that all wait for one request leave the server idle while they prepare the next. So a batch goes as soon as it's
 * half the size of those in flight, if it has this many calls, and the server can start on it in the meantime.
 */
const minCallsToSendEarly = 32;
/** While that many are in flight, a smaller batch waits this long for their callers to join it. */
const lingerMs = 1;
/** More than what a batch adds to each call's body. */
const envelopeBytes = 64;
/** The statuses that may be about one batch's content or token, rather than about batches. */
const passingRefusals: ReadonlySet<number> = new Set([400, 401, 413]);
/** How long to do without batches once a server has refused them. It may be upgraded in the meantime. */
const retryBatchesMs = 60_000;

export class RequestBatcher {
  readonly #deps: RequestBatcherDeps;
  /** The monotonic time until which each address gets no batches. */
  readonly #refusedUntilMs = new Map<string, number>();
  #queue: Queued[] = [];
  #bytes = 0;
  #hasPoll = false;
  #inFlightCount = 0;
  #cancelFlush: CancelWait | undefined;

  constructor(deps: RequestBatcherDeps) {
    this.#deps = deps;
  }

  /** Resolves to the call's response, or to undefined if it has to be sent alone. Rejects like `HttpConnections.send`. */
  send(call: BatchedCall): Promise<ResponseContent | undefined> {
    const bytes = Buffer.byteLength(call.json) + envelopeBytes;
    if (bytes > maxBatchBodyBytes || this.#refusesBatches(call.to)) return Promise.resolve(undefined);

    if (!this.#canJoin(call, bytes)) this.#flush();
    return new Promise((resolve, reject) => {
      this.#bytes += bytes;
      this.#hasPoll ||= call.path === pollPath;
      const count = this.#queue.push({ call, resolve, reject });
      if (count >= Math.max(minCallsToSendEarly, this.#inFlightCount / 2)) this.#flush();
      else if (count === 1) this.#flushSoon();
    });
  }

  #flushSoon(): void {
    const flush = (): void => this.#flush();
    const isBusy = this.#inFlightCount >= minCallsToSendEarly;
    this.#cancelFlush = isBusy ? this.#deps.clock.wakeAfter(lingerMs, flush) : atEndOfTurn(flush);
  }

  #refusesBatches(to: ServerAddress): boolean {
    if (this.#refusedUntilMs.size === 0) return false;
    return this.#deps.clock.monotonicMs() < (this.#refusedUntilMs.get(formatAddress(to)) ?? Number.NEGATIVE_INFINITY);
  }

  #canJoin({ to, bearer, query, path }: BatchedCall, bytes: number): boolean {
    const first = this.#queue[0]?.call;
    if (first === undefined) return true;

    const hasRoom = this.#queue.length < maxCallsPerBatch && this.#bytes + bytes <= maxBatchBodyBytes;
    const isSameServer = first.to === to || formatAddress(first.to) === formatAddress(to);
    return (
      hasRoom &&
      isSameServer &&
      first.bearer === bearer &&
      first.query === query &&
      !(this.#hasPoll && path === pollPath)
    );
  }

  #flush(): void {
    this.#cancelFlush?.();
    this.#cancelFlush = undefined;

    const queued = this.#queue;
    this.#queue = [];
    this.#bytes = 0;
    this.#hasPoll = false;

    for (const { call, reject } of queued) if (call.signal.aborted) reject(call.signal.reason);
    const wanted = queued.filter(({ call }) => !call.signal.aborted);
    const [first] = wanted;
    if (first === undefined) return;

    if (wanted.length === 1 && !first.call.prefersBatch) first.resolve(undefined);
    else void this.#sendBatch(first.call, wanted);
  }

  async #sendBatch(destination: Destination, queued: readonly Queued[]): Promise<void> {
    const calls = queued.map(({ call }) => `{"path":"${call.path}","body":${call.json}}`);
    const body = Buffer.from(`{"calls":[${calls.join()}]}`);
    const { signal, unlisten } = watchCalls(queued);

    this.#inFlightCount += queued.length;
    try {
      const response = await this.#deps.post(destination, batchPath + destination.query, body, signal);
      const responses = this.#split(response, queued.length, destination.to);
      for (const [index, { resolve }] of queued.entries()) resolve(responses?.[index]);
    } catch (error) {
      for (const { reject } of queued) reject(error);
    } finally {
      this.#inFlightCount -= queued.length;
      unlisten();
    }
  }

  /** Returns each call's response, or undefined if the batch was refused. An outage is every call's response. */
  #split(response: ResponseContent, count: number, to: ServerAddress): readonly ResponseContent[] | undefined {
    if (transientStatuses.has(response.status)) return new Array(count).fill(response);

    const items: unknown =
      response.status === 200 && ignoreErrors(() => JSON.parse(response.body.toString()).responses);
    if (Array.isArray(items) && items.length === count) return items.map(toResponse);

    if (!passingRefusals.has(response.status))
      this.#refusedUntilMs.set(formatAddress(to), this.#deps.clock.monotonicMs() + retryBatchesMs);
    return undefined;
  }
}

const noBytes = Buffer.alloc(0);

function toResponse({ status, retry_after: seconds, body }: CallResponse): ResponseContent {
  return {
    status,
    headers: seconds === undefined ? {} : { "retry-after": String(seconds) },
    body: noBytes,
    json: body,
  };
}

/** Rejects each call when its own signal is aborted. The returned signal is aborted once no call wants the response. */
function watchCalls(queued: readonly Queued[]): { readonly signal: AbortSignal; readonly unlisten: () => void } {
  const abandoned = new AbortController();
  let waitingCount = queued.length;

  const unlisteners = queued.map(({ call: { signal }, reject }) => {
    const abandon = (): void => {
      reject(signal.reason);
      if (--waitingCount === 0) abandoned.abort(signal.reason);
    };
    signal.addEventListener("abort", abandon);
    return () => signal.removeEventListener("abort", abandon);
  });

  const unlisten = (): void => {
    for (const each of unlisteners) each();
  };
  return { signal: abandoned.signal, unlisten };
}
