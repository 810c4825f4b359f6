/** Sends the polls that `PollPlanner` asks for, and sees each through to its response. */

import type { Claim, PrefetchRequest } from "../../contract/work-api.ts";
import type { Clock, Random } from "../../ports.ts";
import { isKronError } from "../../primitives/errors.ts";
import { randomId } from "../../system/system.ts";
import { sleep } from "../../system/waiting.ts";
import type { Lease } from "./lease.ts";
import type { PlannedPoll } from "./poll-planner.ts";
import type { Prefetcher } from "./prefetcher.ts";
import type { Retrier } from "./retrier.ts";
import type { WorkerTransport } from "./transport.ts";

/** A response to a poll. */
export interface Delivery {
  readonly claims: readonly Claim[];
  /** How many of them may have a slot right away. */
  readonly slotCount: number;
  /** The monotonic time at which the poll was sent. */
  readonly sentAtMs: number;
  /** The prefetch session that it named, if any. */
  readonly sessionId?: string | undefined;
}

interface PollerDeps {
  readonly workerId: string;
  readonly transport: WorkerTransport;
  readonly clock: Clock;
  readonly random: Random;
  readonly retrier: Retrier;
  readonly lease: Lease;
  readonly prefetcher: Prefetcher;
  /** Aborted when the worker stops accepting work, and when it has fully stopped, respectively. */
  readonly stopping: AbortSignal;
  readonly stopped: AbortSignal;
  /** Returns the tasks to poll for. */
  readonly tasks: () => readonly string[];
  /** Sends the worker's registration once. */
  readonly register: () => Promise<void>;
  /** Returns how many of the claims the worker has kept. */
  readonly onDelivery: (delivery: Delivery) => number;
}

/** The longest the server may hold a poll. Even an empty response tells an idle worker that the server is still up. */
const longWaitMs = 5_000;
const briefWaitMs = 100;
/** A server with no due runs should hold a long poll. If it responds immediately instead, we wait this long. */
const emptyPollDelayMs = 1_000;

export class Poller {
  readonly #deps: PollerDeps;
  #hasBacklog = false;
  /** How long the last poll took, of those that didn't have to wait. */
  #roundTripMs = 0;

  constructor(deps: PollerDeps) {
    this.#deps = deps;
  }

  /** Whether the last poll got all that it asked for. */
  get hasBacklog(): boolean {
    return this.#hasBacklog;
  }

  /** Resolves once the poll has been answered or refused, however many tries that takes, or the worker is stopping. */
  async poll(poll: PlannedPoll): Promise<void> {
    const { random, retrier, stopping, stopped } = this.#deps;
    const requestId = randomId(random);
    const waitMs = poll.kind === "brief" ? briefWaitMs : 0;

    const send = async (): Promise<unknown> =>
      poll.kind === "long" ? this.#longPoll(poll, requestId) : this.#claim(poll, waitMs, requestId, stopped);

    // A series is optional, and the leader that offered it may have been replaced by one that's too old for it.
    const isRefusable = poll.kind === "series";
    await retrier.retry(send, stopping, isRefusable ? ["KRON_OPTION_INVALID"] : []).catch(() => undefined);
  }

  /** Claims one run, if one becomes due within `waitMs`, and resolves to whether it did. Doesn't retry. */
  async pollOnce(waitMs: number): Promise<boolean> {
    const { random, stopping, stopped } = this.#deps;
    let remainingMs = waitMs;

    do {
      const pollMs = Math.min(remainingMs, this.#maxWaitMs);
      if ((await this.#claim({ kind: "long", max: 1 }, pollMs, randomId(random), stopped)) > 0) return true;
      remainingMs -= pollMs;
    } while (remainingMs > 0 && !stopping.aborted);
    return false;
  }

  /** We count a claim's lease from when the poll was sent, so the poll must end in time for the first heartbeat. */
  get #maxWaitMs(): number {
    return Math.ceil(this.#deps.lease.renewalIntervalMs);
  }

  async #longPoll(poll: PlannedPoll, requestId: string): Promise<void> {
    const { clock, stopping } = this.#deps;
    const sentAtMs = clock.monotonicMs();
    const waitMs = Math.min(longWaitMs, this.#maxWaitMs);
    const count = await this.#claim(poll, waitMs, requestId, stopping);

    const wasHeld = clock.monotonicMs() - sentAtMs >= Math.min(emptyPollDelayMs, waitMs / 2);
    if (count === 0 && !wasHeld) await sleep(clock, emptyPollDelayMs, stopping);
  }

  /** Resolves to the number of runs claimed. */
  async #claim(poll: PlannedPoll, waitMs: number, requestId: string, signal: AbortSignal): Promise<number> {
    try {
      return await this.#send(poll, waitMs, requestId, signal);
    } catch (error) {
      if (!isKronError(error, "KRON_WORKER_NOT_FOUND")) throw error;
      // The server has forgotten this worker, and needs its lease, queue limits, and tags before it assigns any runs.
      await this.#deps.register();
      return await this.#send(poll, waitMs, requestId, signal);
    }
  }

  async #send({ kind, max }: PlannedPoll, waitMs: number, requestId: string, signal: AbortSignal): Promise<number> {
    const { workerId, transport, clock, tasks, stopping, onDelivery } = this.#deps;
    const sentAtMs = clock.monotonicMs();
    const prefetch = this.#prefetchRequestOf(kind);
    const request = { workerId, tasks: tasks(), waitMs, requestId, autoRegister: false };

    // A resend may outlast its session, and still has to recover a lost response. The worker gives back the surplus.
    const claims = await transport.claim(
      prefetch === undefined ? { ...request, max: Math.max(1, max) } : { ...request, max, prefetch },
      signal,
    );

    const isFull = claims.length >= Math.max(1, max);
    if (kind !== "series") this.#hasBacklog = isFull;
    if (kind !== "long" && isFull) this.#roundTripMs = clock.monotonicMs() - sentAtMs;

    const slotCount = kind !== "long" && stopping.aborted ? 0 : max;
    return onDelivery({ claims, slotCount, sentAtMs, sessionId: prefetch?.sessionId });
  }

  #prefetchRequestOf(kind: PlannedPoll["kind"]): PrefetchRequest | undefined {
    const { sessionId } = this.#deps.prefetcher;
    if (kind === "long" || sessionId === undefined) return undefined;
    return { sessionId, roundTripMs: this.#roundTripMs, ...(kind === "series" && { isSerial: true }) };
  }
}
