/** Everything that a server offers to clients and workers, over the engine of a runtime. */

import type { ClusterView } from "../cluster/cluster-control.ts";
import type { Outcome } from "../core/applied.ts";
import { isKronError, type KronError, type KronErrorCode } from "../core/errors.ts";
import { Status } from "../core/outcome.ts";
import { type KindName, kindName, type LogRecord } from "../core/record.ts";
import type { Tenant } from "../core/tenant.ts";
import type { EventFeed, EventsQuery } from "./api-events.ts";
import { type AllowedTarget, EngineTimerApi, type Scheduled } from "./engine-timer-api.ts";
import { EngineWorkApi } from "./engine-work-api.ts";
import { EventFeeds, type ReadPast } from "./event-feeds.ts";
import { defaultLeaseMs } from "./known-workers.ts";
import { operations } from "./operations.ts";
import { walkTimers } from "./page.ts";
import { RunTally } from "./run-tally.ts";
import type { ServedRuntime } from "./served-runtime.ts";
import type { WorkerInfo } from "./work-api.ts";

/** The options of a server for its clients. */
export interface ApiOptions {
  /** The lease of workers that do not ask for a length; default 30 s. */
  readonly leaseMs?: number;
  /** The kinds of targets that clients may use; default only tasks. */
  readonly targets?: readonly AllowedTarget[];
  /** Reads earlier events from the journal, for readers that connect again. */
  readonly readPast?: ReadPast | undefined;
}

type Methods<Api> = Pick<Api, keyof Api>;

/**
 * Everything that a server offers. Must be closed before its runtime.
 *
 * Each method resolves when its effect is durable, and rejects with a `KronError`. Any of them may reject with `KRON_NOT_LEADER`
 * (`details.leaderId` and `details.leaderHttp`, null if unknown) or `KRON_OPTION_INVALID`, and changes also with `KRON_STOPPED`,
 * `KRON_DISK_FULL` or `KRON_BACKLOG_FULL`.
 */
export interface ServerApi extends Methods<EngineTimerApi>, Methods<EngineWorkApi> {
  /** Opens a feed. `notify` is called when the first event arrives after `take` has returned all earlier ones. */
  events(query: EventsQuery, notify: () => void): EventFeed;
  /**
   * Resolves when this node has every change that any node has acknowledged before. Rejects with `KRON_DEADLINE` if no majority confirms
   * that in time.
   */
  caughtUp(): Promise<void>;
  status(): ApiStatus;
  metrics(): ApiMetrics;
  /** The figures of one tenant; null: of timers and workers without one. */
  tenantFigures(tenant: Tenant): Promise<TenantFigures>;
  /** Starts a shutdown and returns at once. */
  shutdown(): void;
  /** Ends all feeds, and answers waiting calls with nothing. */
  close(): void;
}

/** How long a read waits for a leader. An election takes less. */
const readMs = 5_000;

/** Opens the API of a runtime, which can have one at a time. */
export function openApi(
  runtime: ServedRuntime,
  { leaseMs = defaultLeaseMs, targets = ["task"], readPast }: ApiOptions = {},
): ServerApi {
  const timers = new EngineTimerApi(runtime, targets);
  const work = new EngineWorkApi(runtime.engine, leaseMs);
  const feeds = new EventFeeds(runtime.events, () => runtime.engine.data.appliedIndex, readPast);
  const figures = new Figures(runtime);
  const { engine } = runtime;
  // A runtime without a cluster always shows everything that it has acknowledged.
  const caughtUp = (): Promise<void> => runtime.cluster?.()?.catchUp(readMs) ?? Promise.resolve();
  const whyNotHere = (): KronError | undefined => (engine.state === "following" ? engine.whyNoChange() : undefined);
  const leader = new LeaderAnswers({ whyNotHere, caughtUp });
  return {
    schedule: (key, options, terms) => leader.of(() => timers.schedule(key, options, terms), isWritten),
    change: (key, optionsOf, terms) => leader.of(() => timers.change(key, optionsOf, terms), isWritten),
    timer: (key) => timers.timer(key),
    timers: (query) => timers.timers(query),
    history: (key, query) => timers.history(key, query),
    ask: (name, key, input) => {
      const answer = () => timers.ask(name, key, input);
      return operations[name].byLeader ? leader.of(answer, isChange) : answer();
    },
    enqueue: (tenant, jobs) =>
      leader.of(
        () => timers.enqueue(tenant, jobs),
        (made) => made.every(({ action }) => action === "created"),
      ),
    runs: (query) => timers.runs(query),
    run: (runId, tenant) => timers.run(runId, tenant),
    finished: (id, query) => timers.finished(id, query),
    registerWorker: (worker) => leader.of(() => work.registerWorker(worker), always),
    heartbeat: (workerId, tenant, progress, holds) =>
      leader.of(
        () => work.heartbeat(workerId, tenant, progress, holds),
        ({ known, stop }) => known && stop.every(({ reason }) => reason !== "lost"),
      ),
    claim: (request) => leader.of(() => work.claim(request), always),
    report: (workerId, tenant, reports, requestId) =>
      leader.of(
        () => work.report(workerId, tenant, reports, requestId),
        (results) => results.every(({ ok }) => ok),
      ),
    workers: (tenant) => work.workers(tenant),
    events: (query, notify) => feeds.open(query, notify),
    caughtUp,
    status: () => statusOf(runtime),
    metrics: () => figures.read(),
    tenantFigures: async (tenant) => tenantFigures(runtime, tenant, await work.workers(tenant)),
    shutdown: () => void runtime.shutdown(runtime.drainMs()),
    close: () => {
      work.close();
      feeds.close();
      figures.close();
    },
  };
}

function isWritten({ change }: Scheduled): boolean {
  return change !== "unchanged";
}

/** A change without effect is not written to the log. */
function isChange(result: unknown): boolean {
  return (result as { readonly changed?: boolean }).changed !== false;
}

function always(): boolean {
  return true;
}

function statusOf(runtime: ServedRuntime): ApiStatus {
  const { data, ledger } = runtime.engine;
  const phase = runtime.phase();
  const isReady = phase === "running" && ledger.isWritable;
  const cluster = runtime.cluster?.()?.view();
  const own = cluster?.nodes.find(({ id }) => id === cluster.nodeId);
  const leader = cluster?.nodes.find(({ role }) => role === "leader");
  return {
    state: isReady ? "ready" : phase === "running" ? "read-only" : phaseStates[phase],
    reason: isReady ? undefined : (ledger.whyNot()?.message ?? (ledger.isWritable ? phase : "The disk is full")),
    role: cluster === undefined || own?.role === "leader" ? "leader" : own?.role === "learner" ? "learner" : "follower",
    leaderId: leader?.id ?? null,
    leaderHttp: leader?.http ?? null,
    cluster,
    startedAtMs: runtime.startedAtMs,
    timers: data.timers.size,
    workers: data.workers.aliveCount,
    appliedIndex: data.appliedIndex,
    appliedTerm: data.appliedTerm,
  };
}

const phaseStates = {
  new: "starting",
  starting: "starting",
  draining: "draining",
  stopped: "draining",
  failed: "failed",
} as const satisfies Readonly<Record<string, ApiStatus["state"]>>;

/** How to find out whether this node leads. */
interface Leadership {
  /** Why this node accepts no changes although another may; undefined if it leads or is alone. */
  readonly whyNotHere: () => KronError | undefined;
  /** Resolves when a majority has confirmed that this node has the newest state. */
  readonly caughtUp: () => Promise<void>;
}

/** Errors after which nothing was changed, so the caller may ask another node. */
const judgedByState: readonly KronErrorCode[] = [
  ...(["KRON_TIMER_NOT_FOUND", "KRON_TIMER_STATE", "KRON_TIMERS_FULL", "KRON_CONFLICT"] as const),
  ...(["KRON_RUN_NOT_FOUND", "KRON_QUEUE_FULL", "KRON_WORKERS_FULL"] as const),
];

/**
 * Answers that only the leader of a cluster can give. A majority confirms each write. An answer without a write comes from the state of this
 * node alone, so the node first confirms that it still leads: if it was cut off, there may be a new leader.
 */
export class LeaderAnswers {
  readonly #leadership: Leadership;

  constructor(leadership: Leadership) {
    this.#leadership = leadership;
  }

  /** Makes a change on the leader. `isWritten` says whether the log has confirmed the result. Rejects with `KRON_NOT_LEADER`. */
  async of<Result>(change: () => Promise<Result>, isWritten: (result: Result) => boolean): Promise<Result> {
    this.#requireLead();
    let result: Result;
    try {
      result = await change();
    } catch (error) {
      if (isKronError(error) && judgedByState.includes(error.code)) await this.#confirmLead();
      throw error;
    }
    if (!isWritten(result)) await this.#confirmLead();
    return result;
  }

  async #confirmLead(): Promise<void> {
    try {
      await this.#leadership.caughtUp();
    } finally {
      // Also if no node could be reached: by then this one no longer leads, and the others may have a new leader.
      this.#requireLead();
    }
  }

  #requireLead(): void {
    const error = this.#leadership.whyNotHere();
    if (error !== undefined) throw error;
  }
}

const latenessBounds = [0.001, 0.005, 0.01, 0.025, 0.05, 0.1, 0.25, 0.5, 1, 2.5, 5, 10, 30, 60, 300, 3_600];
const attemptBounds = [0.001, 0.005, 0.01, 0.05, 0.1, 0.5, 1, 5, 10, 30, 60, 300, 900, 3_600, 14_400];

/** Counts from its creation on. */
class Figures {
  readonly #runtime: ServedRuntime;
  /** Counts by kind number. */
  readonly #records: number[] = [];
  readonly #lateness = new Buckets(latenessBounds);
  readonly #attempts = new Buckets(attemptBounds);
  readonly #tally: RunTally;
  readonly #stop: () => void;

  constructor(runtime: ServedRuntime) {
    this.#runtime = runtime;
    this.#tally = new RunTally(runtime.engine.data, {
      onStart: (lateMs) => this.#lateness.add(Math.max(0, lateMs) / 1_000),
      onEnd: (tookUs) => this.#attempts.add(tookUs / 1_000_000),
    });
    this.#stop = runtime.events.tapRecords((atMs, record, outcome) => this.#take(atMs, record, outcome));
  }

  close(): void {
    this.#stop();
  }

  /** Current figures, and counts since the start. */
  read(): ApiMetrics {
    const { data, scheduler, workforce, ledger, clock } = this.#runtime.engine;
    const { dead, missed, skipped } = this.#tally.totals;
    const events: Record<string, number> = {};
    this.#records.forEach((count, kind) => {
      events[kindName(kind) as KindName] = count;
    });
    return {
      timers: data.timers.size,
      runningHere: data.runningCount - data.leasedCount,
      runningWithWorkers: data.leasedCount,
      waiting: scheduler.waitingCount + scheduler.dueCount(clock.nowMs()),
      workersAlive: data.workers.aliveCount,
      workersWaiting: workforce.watch.waitingCount,
      events: { ...events, RUN_DEAD: dead },
      missedOccurrences: missed + skipped,
      latenessSeconds: this.#lateness.read(),
      attemptSeconds: this.#attempts.read(),
      journal: {
        entries: data.appliedIndex,
        pendingEntries: ledger.pending.entries,
        pendingBytes: ledger.pending.bytes,
        isWritable: ledger.isWritable,
      },
    };
  }

  #take(atMs: number, record: LogRecord, outcome: Outcome): void {
    if (outcome.kind === "refused") return;
    this.#records[record[0]] = (this.#records[record[0]] ?? 0) + 1;
    this.#tally.take(atMs, record, outcome);
  }
}

/** Counts what belongs to one tenant, with pauses for other work. */
async function tenantFigures(
  runtime: ServedRuntime,
  tenant: Tenant,
  workers: readonly WorkerInfo[],
): Promise<TenantFigures> {
  const { data, clock } = runtime.engine;
  const { timers } = data;
  const nowMs = clock.nowMs();
  const found = { timers: 0, running: 0, waiting: 0 };
  await walkTimers(runtime, (slot) => {
    if (timers.tenantOf(slot) !== tenant) return;
    const isDue = timers.status.get(slot) === Status.ACTIVE && timers.nextAtMs.get(slot) <= nowMs;
    found.timers += 1;
    found.running += timers.runningRuns.get(slot);
    found.waiting += timers.waitingRuns.get(slot) + (isDue && timers.liveRuns.get(slot) === 0 ? 1 : 0);
  });
  return {
    ...found,
    workersAlive: workers.filter(({ state }) => state === "alive").length,
    workersWaiting: workers.filter(({ isWaiting }) => isWaiting).length,
  };
}

/** A histogram being filled. */
export class Buckets {
  readonly #bounds: readonly number[];
  readonly #counts: number[];
  #sum = 0;

  constructor(bounds: readonly number[]) {
    this.#bounds = bounds;
    this.#counts = new Array<number>(bounds.length + 1).fill(0);
  }

  add(value: number): void {
    let at = 0;
    while (at < this.#bounds.length && value > (this.#bounds[at] as number)) at += 1;
    this.#counts[at] = (this.#counts[at] as number) + 1;
    this.#sum += value;
  }

  read(): Histogram {
    return { bounds: this.#bounds, counts: [...this.#counts], sum: this.#sum };
  }
}

/** An overview of a server. */
export interface ApiStatus {
  /** `ready`: accepts changes. */
  readonly state: "starting" | "ready" | "read-only" | "draining" | "failed";
  /** Why it accepts no changes, as text for people; undefined if it does. */
  readonly reason: string | undefined;
  readonly role: "leader" | "follower" | "learner";
  readonly leaderId: number | null;
  readonly leaderHttp: string | null;
  /** Undefined for a server without a cluster. */
  readonly cluster: ClusterView | undefined;
  readonly startedAtMs: number;
  readonly timers: number;
  readonly workers: number;
  /** The index and term of the last entry that has taken effect. */
  readonly appliedIndex: number;
  readonly appliedTerm: number;
}

/** A histogram. Each count is for the values up to its bound that exceed the bound before; the last is for all larger values. */
export interface Histogram {
  readonly bounds: readonly number[];
  readonly counts: readonly number[];
  readonly sum: number;
}

/** The current figures of one tenant. */
export interface TenantFigures {
  readonly timers: number;
  /** Attempts under way. */
  readonly running: number;
  /** Due runs that wait for a worker or a slot. */
  readonly waiting: number;
  readonly workersAlive: number;
  readonly workersWaiting: number;
}

/** Counters since the start of this process, and current figures. */
export interface ApiMetrics {
  readonly timers: number;
  /** Attempts under way: in this process, and with workers. */
  readonly runningHere: number;
  readonly runningWithWorkers: number;
  /** What is due and waits for a worker or a slot. */
  readonly waiting: number;
  readonly workersAlive: number;
  readonly workersWaiting: number;
  /** Records since the start by their event names, such as `RUN_SUCCEEDED`. */
  readonly events: Readonly<Record<string, number>>;
  /** Occurrences that were missed or skipped. */
  readonly missedOccurrences: number;
  /** Time from the scheduled instant to the start of the first attempt, in seconds. */
  readonly latenessSeconds: Histogram;
  /** Durations of attempts, in seconds. */
  readonly attemptSeconds: Histogram;
  readonly journal: {
    readonly entries: number;
    readonly pendingEntries: number;
    readonly pendingBytes: number;
    readonly isWritable: boolean;
  };
}
