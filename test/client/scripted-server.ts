/** A test-controlled server for `TaskWorker`. It implements `WorkerWire` with no network or state machine. */

import type {
  Claim,
  HeartbeatAnswer,
  ProgressReport,
  Report,
  ReportResult,
  StopOrder,
} from "../../src/api/contract/work-api.ts";
import type { WorkerIntroduction, WorkerWire, WorkRequest } from "../../src/client/task-worker.ts";
import { KronError } from "../../src/primitives/errors.ts";

interface Waiting {
  readonly wish: WorkRequest;
  readonly answer: (claims: readonly Claim[]) => void;
}

/** Records what the worker sends, and lets the test script the responses. */
export class ScriptedServer implements WorkerWire {
  readonly registered: WorkerIntroduction[] = [];
  readonly reported: Report[] = [];
  readonly progress: ProgressReport[] = [];
  readonly wishes: WorkRequest[] = [];
  heartbeats = 0;
  /** The run IDs that the worker listed in its last heartbeat. */
  held: readonly string[] = [];
  isClosed = false;
  /** While this is set, every request fails with it. */
  trouble: KronError | undefined;
  /** Whether to drop claim responses. */
  losesClaims = false;
  knows = true;
  stop: StopOrder[] = [];
  /** Reports with these fencing tokens are rejected. */
  readonly fenced = new Set<number>();
  readonly #due: Claim[] = [];
  readonly #waiting: Waiting[] = [];
  readonly #answers = new Map<string, readonly Claim[]>();
  #lastToken = 0;

  /** Makes `count` runs of `task` due, and returns them. */
  offer(task: string, count = 1, more: Partial<Claim> = {}): Claim[] {
    const claims = Array.from({ length: count }, () => {
      this.#lastToken += 1;
      return claimOf(task, this.#lastToken, more);
    });
    this.#due.push(...claims);
    this.#giveOut();
    return claims;
  }

  async register(worker: WorkerIntroduction): Promise<void> {
    this.#check();
    this.registered.push(worker);
  }

  async heartbeat(
    _workerId: string,
    progress: readonly ProgressReport[],
    holds: readonly string[],
  ): Promise<HeartbeatAnswer> {
    this.#check();
    this.held = holds;
    this.heartbeats += 1;
    this.progress.push(...progress);
    return { known: this.knows, stop: this.stop };
  }

  claim(wish: WorkRequest, signal: AbortSignal): Promise<readonly Claim[]> {
    this.wishes.push(wish);
    const before = this.#answers.get(wish.requestId);
    return new Promise((resolve, reject) => {
      if (this.trouble !== undefined) reject(this.trouble);
      else if (before !== undefined) resolve(before);
      else {
        const cancel = (): void => {
          const at = this.#waiting.indexOf(waiting);
          if (at >= 0) this.#waiting.splice(at, 1);
          reject(new KronError("KRON_CANCELLED", "Taken back"));
        };
        const waiting = {
          wish,
          answer: (claims: readonly Claim[]): void => {
            this.#answers.set(wish.requestId, claims);
            signal.removeEventListener("abort", cancel);
            if (this.losesClaims) reject(new KronError("KRON_DISCONNECTED", "Lost on the way"));
            else resolve(claims);
          },
        };
        this.#waiting.push(waiting);
        signal.addEventListener("abort", cancel);
        this.#giveOut();
      }
    });
  }

  async report(_workerId: string, reports: readonly Report[]): Promise<readonly ReportResult[]> {
    this.#check();
    this.reported.push(...reports);
    return reports.map(({ fencingToken }) =>
      this.fenced.has(fencingToken) ? { ok: false, reason: "stale-token" } : { ok: true },
    );
  }

  carries(result: unknown): boolean {
    return !(result instanceof Uint8Array);
  }

  async close(): Promise<void> {
    this.isClosed = true;
  }

  #giveOut(): void {
    while (this.#due.length > 0) {
      const waiting = this.#waiting.shift();
      if (waiting === undefined) return;
      waiting.answer(this.#due.splice(0, waiting.wish.max));
    }
  }

  #check(): void {
    if (this.trouble !== undefined) throw this.trouble;
  }
}

function claimOf(task: string, fencingToken: number, more: Partial<Claim>): Claim {
  return {
    timerId: `${task}-timer`,
    tenantId: null,
    runId: `run_${String(fencingToken).padStart(10, "0")}`,
    task,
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
    ...more,
  };
}
