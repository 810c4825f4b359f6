/** A test-controlled server for `TaskWorker`. It implements `WorkerTransport` with no network or state machine. */

import type { WorkerRegistrationInfo, WorkerTransport, WorkRequest } from "../../src/client/worker-loop/transport.ts";
import type {
  Claim,
  CursorResponse,
  HeartbeatResponse,
  ProgressReport,
  Report,
  ReportResult,
  StopRequest,
} from "../../src/contract/work-api.ts";
import { KronError } from "../../src/primitives/errors.ts";

interface PendingPoll {
  readonly request: WorkRequest;
  readonly respond: (claims: readonly Claim[]) => void;
}

/** Records what the worker sends, and lets the test script the responses. */
export class ScriptedServer implements WorkerTransport {
  readonly registered: WorkerRegistrationInfo[] = [];
  readonly reported: Report[] = [];
  readonly progress: ProgressReport[] = [];
  readonly polls: WorkRequest[] = [];
  heartbeats = 0;
  /** The run IDs that the worker listed in its last heartbeat. */
  held: readonly string[] = [];
  isClosed = false;
  /** While this is set, every request fails with it. */
  failure: KronError | undefined;
  /** Whether to drop claim responses. */
  dropsClaims = false;
  knowsWorker = true;
  /** How many jobs the next poll that has a prefetch session gets on top of its `max`. */
  prefetchCount = 0;
  endPrefetchSession: (() => void) | undefined;
  stop: StopRequest[] = [];
  /** Reports with these fencing tokens are rejected. */
  readonly fenced = new Set<number>();
  readonly #due: Claim[] = [];
  readonly #waiting: PendingPoll[] = [];
  readonly #responses = new Map<string, readonly Claim[]>();
  #lastToken = 0;

  /** Makes `count` runs of `task` due, and returns them. */
  offer(task: string, count = 1, overrides: Partial<Claim> = {}): Claim[] {
    const claims = Array.from({ length: count }, () => {
      this.#lastToken += 1;
      return claimOf(task, this.#lastToken, overrides);
    });
    this.#due.push(...claims);
    this.#dispatch();
    return claims;
  }

  async register(worker: WorkerRegistrationInfo): Promise<void> {
    this.#throwIfFailing();
    this.registered.push(worker);
  }

  async saveCursor(): Promise<CursorResponse> {
    return { canResume: true };
  }

  async heartbeat(
    _workerId: string,
    progress: readonly ProgressReport[],
    holds: readonly string[],
  ): Promise<HeartbeatResponse> {
    this.#throwIfFailing();
    this.held = holds;
    this.heartbeats += 1;
    this.progress.push(...progress);
    return { known: this.knowsWorker, stop: this.stop };
  }

  claim(request: WorkRequest, signal: AbortSignal): Promise<readonly Claim[]> {
    this.polls.push(request);
    const cachedResponse = this.#responses.get(request.requestId);
    return new Promise((resolve, reject) => {
      if (this.failure !== undefined) reject(this.failure);
      else if (cachedResponse !== undefined) resolve(cachedResponse);
      else if (request.prefetch !== undefined && this.prefetchCount > 0) resolve(this.#prefetch(request));
      // A brief poll hardly waits.
      else if (request.waitMs <= 100 && (this.#due.length === 0 || request.max === 0)) resolve([]);
      else {
        const cancel = (): void => {
          const at = this.#waiting.indexOf(waiting);
          if (at >= 0) this.#waiting.splice(at, 1);
          reject(new KronError("KRON_CANCELLED", "Poll cancelled"));
        };
        const waiting = {
          request,
          respond: (claims: readonly Claim[]): void => {
            this.#responses.set(request.requestId, claims);
            signal.removeEventListener("abort", cancel);
            if (this.dropsClaims) reject(new KronError("KRON_DISCONNECTED", "Response lost"));
            else resolve(claims);
          },
        };
        this.#waiting.push(waiting);
        signal.addEventListener("abort", cancel);
        this.#dispatch();
      }
    });
  }

  holdPrefetchSession(): Promise<void> {
    return new Promise((resolve) => {
      this.endPrefetchSession = resolve;
    });
  }

  #prefetch({ max }: WorkRequest): Claim[] {
    const claims = this.#due.splice(0, max + this.prefetchCount);
    this.prefetchCount = 0;
    return claims.map((claim, index) => (index < max ? claim : { ...claim, isPrefetched: true }));
  }

  async report(_workerId: string, reports: readonly Report[]): Promise<readonly ReportResult[]> {
    this.#throwIfFailing();
    this.reported.push(...reports);
    return reports.map(({ fencingToken }) =>
      this.fenced.has(fencingToken) ? { ok: false, reason: "stale-token" } : { ok: true },
    );
  }

  async close(): Promise<void> {
    this.isClosed = true;
  }

  #dispatch(): void {
    while (this.#due.length > 0) {
      const waiting = this.#waiting.shift();
      if (waiting === undefined) return;
      waiting.respond(this.#due.splice(0, waiting.request.max));
    }
  }

  #throwIfFailing(): void {
    if (this.failure !== undefined) throw this.failure;
  }
}

/** Creates a claim without making it due. */
export function claimOf(task: string, fencingToken: number, overrides: Partial<Claim> = {}): Claim {
  return {
    timerId: `${task}-timer`,
    jobId: `${task}-timer`,
    tenantId: null,
    runId: `run_${String(fencingToken).padStart(10, "0")}`,
    task,
    queue: task,
    payload: undefined,
    attempt: 1,
    maxAttempts: 3,
    fencingToken,
    idempotencyKey: `${task}:${fencingToken}`,
    isManual: false,
    scheduledAtMs: 0,
    dueAtMs: 0,
    missedCount: 0,
    leaseMs: 30_000,
    timeoutMs: 0,
    graceMs: 5_000,
    ...overrides,
  };
}
