/**
 * Gives runs to workers that ask for them: at once if some wait, otherwise as soon as one is due. The scheduler reports what begins to
 * wait, and the worker that has waited longest gets it in the same turn.
 */

import type { Outcome } from "../../core/apply/applied.ts";
import { splitScopedId, type Tenant } from "../../core/model/ids.ts";
import { payloadToSend } from "../../core/model/notification.ts";
import { givenPayload, loggedBytes, payloadOfRun } from "../../core/model/payload.ts";
import { Kind } from "../../core/model/record.ts";
import { formatRunId, idempotencyKeyOf, lastAttemptOf, type Run } from "../../core/model/run.ts";
import type { State } from "../../core/state/state.ts";
import type { Engine } from "../../engine/engine.ts";
import type { TaskFilter, TenantScope, WaitingTask } from "../../engine/scheduling/task-queues.ts";
import type { CancelWait } from "../../ports.ts";
import { BusyMap, BusySet } from "../../primitives/churn-map.ts";
import type { KronError } from "../../primitives/errors.ts";
import type { Claim } from "../contract/work-api.ts";

/** An answer ends with the run whose payload exceeds this size. Clients accept 32 MiB of JSON. */
const claimBytesMax = 4 * 1024 * 1024;

/** What a worker asks for. */
export interface PollRequest extends TaskFilter {
  /** The number of the worker. */
  readonly worker: number;
  readonly max: number;
  readonly waitMs: number;
  readonly signal: AbortSignal;
  readonly requestId: string | undefined;
}

interface Poll extends PollRequest, Waiter {
  /** The latest time for the answer, on the monotonic clock. */
  readonly endsMs: number;
  readonly resolve: (claims: readonly Claim[]) => void;
  readonly reject: (error: KronError | undefined) => void;
  cancelWait: CancelWait | undefined;
}

/** All waiting polls. */
export class Pollers {
  readonly #engine: Engine;
  readonly #waiters = new Waiters<Poll>();
  /** Runs that began to wait in this turn, by task and tenant. */
  #news = new Map<string, WaitingTask>();
  readonly #givingBack: BusySet<number>;
  #order = 0;

  /** `givingBack` has the tokens of attempts whose release is not in the log yet. */
  constructor(engine: Engine, givingBack: BusySet<number>) {
    this.#engine = engine;
    this.#givingBack = givingBack;
    engine.signals.waiting = (waiting) => this.#note(waiting);
    engine.signals.yielding = () => this.#turnAway();
    engine.signals.silent = (worker) => queueMicrotask(() => this.#dismiss(worker));
  }

  /**
   * Up to `max` attempts for the worker; none if no run came in time, or if the signal was aborted. A request id that was answered before
   * gives the same attempts, as far as the worker still has them.
   */
  poll(request: PollRequest): Promise<readonly Claim[]> {
    return new Promise((resolve, reject) => {
      this.#order += 1;
      const endsMs = this.#engine.clock.monotonicMs() + request.waitMs;
      this.#try({ ...request, order: this.#order, endsMs, resolve, reject, cancelWait: undefined });
    });
  }

  /** Answers all polls that wait, with nothing. */
  close(): void {
    for (const poll of this.#waiters.all()) this.#answerNothing(poll);
  }

  /** Ends the polls of a lost worker, which would never begin a run. */
  #dismiss(worker: number): void {
    for (const poll of this.#waiters.all()) if (poll.worker === worker) this.#answerNothing(poll);
  }

  /** Another engine leads now, so no run will come here. */
  #turnAway(): void {
    for (const poll of this.#waiters.all()) {
      this.#endWait(poll);
      poll.reject(this.#engine.whyNoChange());
    }
  }

  #try(poll: Poll): void {
    if (poll.signal.aborted) poll.resolve([]);
    else if (!this.#answerAgain(poll) && !this.#claim(poll, poll.max)) this.#wait(poll);
  }

  #wait(poll: Poll): void {
    const leftMs = poll.endsMs - this.#engine.clock.monotonicMs();
    const { state, isInService } = this.#engine;
    // Polls also wait during a shutdown. A worker would repeat an answered one at once.
    if (leftMs <= 0 || (!isInService && state !== "draining")) {
      poll.resolve([]);
      return;
    }
    const giveUp = (): void => this.#answerNothing(poll);
    const cancelTimer = this.#engine.clock.wakeAfter(Math.ceil(leftMs), giveUp, false);
    poll.signal.addEventListener("abort", giveUp);
    poll.cancelWait = () => {
      cancelTimer();
      poll.signal.removeEventListener("abort", giveUp);
    };
    this.#waiters.add(poll);
    this.#engine.workforce.watch.wait(poll.worker, 1);
  }

  #endWait(poll: Poll): void {
    if (poll.cancelWait === undefined) return;
    poll.cancelWait();
    poll.cancelWait = undefined;
    this.#waiters.remove(poll);
    this.#engine.workforce.watch.wait(poll.worker, -1);
  }

  #answerNothing(poll: Poll): void {
    this.#endWait(poll);
    poll.resolve([]);
  }

  #note(waiting: WaitingTask): void {
    if (this.#waiters.first(waiting.task, waiting.tenant) === undefined) return;
    // Later, as the engine is still at work.
    if (this.#news.size === 0) queueMicrotask(() => this.#serve());
    this.#news.set(`${waiting.tenant ?? ""}\0${waiting.task}`, waiting);
  }

  #serve(): void {
    const news = this.#news;
    this.#news = new Map();
    for (const { task, tenant } of news.values()) this.#serveTask(task, tenant);
  }

  /** Shares the waiting runs among the workers, so that no worker takes all of them while others are idle. */
  #serveTask(task: string, tenant: Tenant): void {
    const { waiting, limits } = this.#engine.scheduler.tasks;
    for (;;) {
      const poll = this.#waiters.first(task, tenant, ({ worker }) => limits.obstacleOf(task, worker) === undefined);
      if (poll === undefined) return;
      // An earlier request with the same id may have been carried out meanwhile. A second claim would be refused.
      if (this.#answerAgain(poll)) continue;
      const share = Math.ceil(waiting.count(task, tenant) / this.#waiters.count(task, tenant));
      if (share === 0 || !this.#claim(poll, Math.min(poll.max, share))) return;
    }
  }

  /** Answers a request whose id was carried out before. Returns false if it was not. */
  #answerAgain(poll: Poll): boolean {
    const earlier = poll.requestId === undefined ? undefined : this.#engine.data.requests.get(poll.requestId);
    if (earlier === undefined) return false;
    this.#endWait(poll);
    this.#answerWith(poll, earlier.runs);
    return true;
  }

  #answerWith(poll: Poll, earlier: readonly number[]): void {
    const { data } = this.#engine;
    const leased = stillLeased(data, poll.worker, earlier).filter(({ token }) => !this.#givingBack.has(token));
    poll.resolve(leased.map((run) => claimOf(data, run)));
  }

  /** Starts up to `max` waiting runs for the worker. Returns false if there is none for it. */
  #claim(poll: Poll, max: number): boolean {
    const { scheduler, ledger, clock } = this.#engine;
    if (!scheduler.tasks.hasFor(poll)) return false;
    const claiming = new Claiming((end) => this.#claimed(poll, end));
    const { tasks, scope, worker } = poll;
    const wish = { tasks, scope, worker, settle: claiming.settle };
    const nowMs = clock.nowMs();
    ledger.together(poll.requestId, () => {
      let bytes = 0;
      while (claiming.count < max && bytes < claimBytesMax) {
        const begun = scheduler.claim(wish, nowMs);
        if (begun === undefined) break;
        claiming.count += 1;
        bytes += this.#payloadBytes(begun);
      }
    });
    // A run that waited may be recorded as missed instead. Then the poll continues waiting.
    if (claiming.count > 0) this.#endWait(poll);
    return claiming.count > 0;
  }

  /** The size of its payload in the answer. */
  #payloadBytes({ slot, run }: WaitingTask): number {
    const payload = run?.payload ?? this.#engine.data.timers.payload(slot);
    return loggedBytes(payload, claimBytesMax);
  }

  /** Called when the log has confirmed or refused all claims. */
  #claimed(poll: Poll, { runs, refusal, error }: ClaimingEnd): void {
    const { data } = this.#engine;
    if (runs.length > 0) {
      if (poll.signal.aborted) this.#giveBack(runs);
      poll.resolve(poll.signal.aborted ? [] : runs.map((run) => claimOf(data, run)));
    } else if (refusal?.earlier !== undefined) {
      this.#answerWith(poll, refusal.earlier);
    } else if (error !== undefined) {
      poll.reject(error);
    } else if (data.workers.get(poll.worker)?.isLost === false) {
      // Other workers were faster, or the timers have changed.
      this.#try(poll);
    } else {
      poll.resolve([]);
    }
  }

  /** Releases runs whose worker no longer waits for the answer. */
  #giveBack(runs: readonly Run[]): void {
    for (const { id, token } of runs) {
      this.#givingBack.add(token);
      this.#engine.ledger.propose([Kind.RUN_RELEASED, id, token], () => this.#givingBack.delete(token));
    }
  }
}

interface ClaimingEnd {
  readonly runs: readonly Run[];
  readonly refusal: Extract<Outcome, { kind: "refused" }> | undefined;
  readonly error: KronError | undefined;
}

/** The claims of one poll, until the log has confirmed or refused all of them. */
class Claiming {
  count = 0;
  readonly #runs: Run[] = [];
  readonly #whenSettled: (end: ClaimingEnd) => void;
  #settled = 0;
  #refusal: ClaimingEnd["refusal"];
  #error: KronError | undefined;

  constructor(whenSettled: (end: ClaimingEnd) => void) {
    this.#whenSettled = whenSettled;
  }

  readonly settle = (outcome: Outcome | undefined, error: KronError | undefined): void => {
    if (outcome?.kind === "run") this.#runs.push(outcome);
    else if (outcome?.kind === "refused") this.#refusal = outcome;
    else this.#error = error;
    this.#settled += 1;
    if (this.#settled < this.count) return;
    this.#whenSettled({ runs: this.#runs, refusal: this.#refusal, error: this.#error });
  };
}

/** The attempt of `run` for its worker. The payload belongs to the log and must not be changed. */
function claimOf(state: State, run: Run): Claim {
  const { timers, workers } = state;
  const definition = state.definitionOf(run.slot);
  const { retry, target, timeoutMs } = definition;
  const id = timers.idOf(run.slot) ?? "";
  const { name, tenant } = splitScopedId(id);
  const { isManual, scheduledAtMs } = run;
  const runId = formatRunId(run.id);
  return {
    timerId: name,
    tenantId: tenant,
    runId,
    task: target.kind === "task" ? target.task : "",
    payload: givenPayload(payloadOfRun(run.payload, payloadToSend(definition, timers.payload(run.slot)))),
    attempt: run.attempt,
    maxAttempts: lastAttemptOf(run, retry),
    fencingToken: run.token,
    idempotencyKey: idempotencyKeyOf({ timerId: id, runId, isManual, scheduledAtMs }),
    traceparent: run.notes?.traceparent,
    isManual,
    scheduledAtMs,
    dueAtMs: run.dueAtMs,
    missedCount: run.missedCount,
    leaseMs: workers.get(run.worker)?.leaseMs ?? 0,
    timeoutMs,
  };
}

/** The runs of an earlier request (see `NotedRequest`) that `worker` still has with the same token. */
function stillLeased(state: State, worker: number, earlier: readonly number[]): Run[] {
  const runs: Run[] = [];
  for (let i = 0; i < earlier.length; i += 2) {
    const run = state.runs.get(earlier[i] as number);
    if (run?.state === "running" && run.worker === worker && run.token === earlier[i + 1]) runs.push(run);
  }
  return runs;
}

/** A worker that waits. */
interface Waiter extends TaskFilter {
  /** Its place in the order of arrival. */
  readonly order: number;
}

/** Waiting workers by task and tenant, to find the one that has waited longest without a search. */
class Waiters<One extends Waiter> {
  readonly #byTask = new BusyMap<string, BusyMap<TenantScope, BusySet<One>>>();

  add(waiter: One): void {
    for (const task of waiter.tasks) {
      let scopes = this.#byTask.get(task);
      if (scopes === undefined) {
        scopes = new BusyMap();
        this.#byTask.set(task, scopes);
      }
      let waiters = scopes.get(waiter.scope);
      if (waiters === undefined) {
        waiters = new BusySet();
        scopes.set(waiter.scope, waiters);
      }
      waiters.add(waiter);
    }
  }

  remove(waiter: One): void {
    for (const task of waiter.tasks) {
      const scopes = this.#byTask.get(task);
      const waiters = scopes?.get(waiter.scope);
      waiters?.delete(waiter);
      if (waiters?.size === 0) scopes?.delete(waiter.scope);
      if (scopes?.size === 0) this.#byTask.delete(task);
    }
  }

  /** The worker that has waited longest for a task of a tenant, among those that `may` begin it. */
  first(task: string, tenant: Tenant, may: (waiter: One) => boolean = () => true): One | undefined {
    const scopes = this.#byTask.get(task);
    const ofAll = firstOf(scopes?.get(undefined), may);
    const ofOne = firstOf(scopes?.get(tenant), may);
    if (ofAll === undefined || ofOne === undefined) return ofAll ?? ofOne;
    return ofAll.order < ofOne.order ? ofAll : ofOne;
  }

  /** All of them, each once. */
  all(): ReadonlySet<One> {
    const all = new Set<One>();
    for (const scopes of this.#byTask.values()) {
      for (const waiters of scopes.values()) for (const waiter of waiters) all.add(waiter);
    }
    return all;
  }

  /** The number of workers that wait for a task of a tenant. */
  count(task: string, tenant: Tenant): number {
    const scopes = this.#byTask.get(task);
    return (scopes?.get(undefined)?.size ?? 0) + (scopes?.get(tenant)?.size ?? 0);
  }
}

function firstOf<One>(waiters: Iterable<One> | undefined, may: (waiter: One) => boolean): One | undefined {
  if (waiters !== undefined) for (const waiter of waiters) if (may(waiter)) return waiter;
  return undefined;
}
