/**
 * Keeps a worker's slots busy: polls for its tasks, and starts, buffers, or gives back each job that arrives. It acts once
 * per turn of the event loop, so whatever happens in one turn shares a request.
 */

import { maxPrefetchWaitMs } from "../../attempts/prefetched-jobs.ts";
import type { Claim } from "../../contract/work-api.ts";
import type { Clock, Random } from "../../ports.ts";
import { atEndOfTurn } from "../../system/system.ts";
import type { ActiveRuns } from "./active-runs.ts";
import type { Heartbeats } from "./heartbeats.ts";
import type { Lease } from "./lease.ts";
import { type PlannedPoll, PollPlanner } from "./poll-planner.ts";
import { type Delivery, Poller } from "./poller.ts";
import { Prefetcher } from "./prefetcher.ts";
import type { ReportSender } from "./report-sender.ts";
import type { Retrier } from "./retrier.ts";
import type { WorkerTransport } from "./transport.ts";

interface SlotFillerDeps {
  readonly workerId: string;
  readonly concurrency: number;
  /** The tasks to poll for at first. */
  readonly tasks: readonly string[];
  readonly transport: WorkerTransport;
  readonly clock: Clock;
  readonly random: Random;
  readonly retrier: Retrier;
  readonly lease: Lease;
  readonly runs: ActiveRuns;
  readonly reports: ReportSender;
  readonly heartbeats: Heartbeats;
  /** Aborted once the worker has fully stopped. */
  readonly stopped: AbortSignal;
  /** Sends the worker's registration once. */
  readonly register: () => Promise<void>;
  /** It must call `fillSoon`. */
  readonly onPollFinished: () => void;
}

/** Backpressure: the worker stops polling once it has this many unacknowledged reports per slot. */
const reportsPerSlot = 4;
/** The room for more reports while it's prefetching, when the server limits how many jobs it has. */
const prefetchedReports = 1_000;

export class SlotFiller {
  readonly #deps: SlotFillerDeps;
  /** A registered task isn't here while it's loading. */
  readonly #tasks: Map<string, "active" | "stopped">;
  readonly #planner = new PollPlanner();
  readonly #prefetcher: Prefetcher;
  readonly #poller: Poller;
  readonly #stopping = new AbortController();
  #isStarted = false;
  #isFillScheduled = false;

  constructor(deps: SlotFillerDeps) {
    const { workerId, concurrency, transport } = deps;
    this.#deps = deps;
    this.#tasks = new Map(deps.tasks.map((task) => [task, "active"]));

    this.#prefetcher = new Prefetcher({
      ...deps,
      holdSession: (sessionId, signal) => transport.holdPrefetchSession({ workerId, sessionId, concurrency }, signal),
      release: (claim) => this.#release(claim),
    });

    this.#poller = new Poller({
      ...deps,
      prefetcher: this.#prefetcher,
      stopping: this.#stopping.signal,
      tasks: () => [...this.#tasks.keys()].filter((task) => this.#tasks.get(task) === "active"),
      onDelivery: (delivery) => this.#accept(delivery),
    });
  }

  /** `stop` cancels these. */
  get hasLongPoll(): boolean {
    return this.#planner.has("long");
  }

  /** `stop` doesn't cancel these, so that whatever they bring can be given back. */
  get hasQuickPoll(): boolean {
    return this.#planner.has("brief") || this.#planner.has("prefetch") || this.#planner.has("series");
  }

  /** Whether the worker has stopped taking a task's jobs. */
  isDraining(task: string): boolean {
    return this.#stopping.signal.aborted || this.#tasks.get(task) === "stopped";
  }

  start(): void {
    this.#isStarted = true;
    this.fillSoon();
  }

  /** Stops polling for good, and gives back the prefetched jobs. Reports are still sent. */
  stop(): void {
    this.#stopping.abort();
    this.#prefetcher.close();
  }

  startTask(task: string): void {
    this.#tasks.set(task, "active");
  }

  /** This doesn't cancel any poll, because that could lose a response with other tasks' runs. */
  stopTask(task: string): void {
    this.#tasks.set(task, "stopped");
    this.#prefetcher.release(task);
  }

  /** See `Poller.pollOnce`. */
  pollOnce(waitMs: number): Promise<boolean> {
    return this.#poller.pollOnce(waitMs);
  }

  /** Call when an attempt has finished. A backlog of short jobs is worth prefetching. */
  onFinished(claim: Claim, durationUs: number): void {
    this.#prefetcher.onFinished(claim);
    if (durationUs >= maxPrefetchWaitMs * 1_000 || !this.#isStarted || this.#deps.concurrency === 1) return;

    const hasSeries = claim.hasSeries === true || claim.follows !== undefined;
    if (hasSeries || this.#poller.hasBacklog) this.#prefetcher.open();
    if (hasSeries) this.#prefetcher.wantSeriesOf(claim);
  }

  /** Call whenever a run or a request finishes. */
  fillSoon(): void {
    if (this.#isFillScheduled) return;

    this.#isFillScheduled = true;
    atEndOfTurn(() => {
      this.#isFillScheduled = false;
      const isReporting = this.#deps.reports.sendBatches();
      if (this.#canPoll) this.#sendPolls(isReporting);
      this.#startPrefetched();
    });
  }

  get #idleCount(): number {
    return this.#deps.concurrency - this.#deps.runs.busyCount;
  }

  get #canPoll(): boolean {
    const { concurrency, reports } = this.#deps;
    const maxReports = concurrency * reportsPerSlot + (this.#prefetcher.sessionId ? prefetchedReports : 0);
    return this.#isStarted && !this.#stopping.signal.aborted && reports.unacknowledged.size < maxReports;
  }

  #sendPolls(isReporting: boolean): void {
    const prefetcher = this.#prefetcher;
    if (isReporting && prefetcher.wantsSeries) {
      const poll = this.#planner.startSeries();
      if (poll !== undefined) void this.#send(poll, prefetcher.startRefill());
    }

    // A series keeps its slot between jobs, as long as that leaves one for the other queues.
    const keptCount = Math.min(prefetcher.idleSeriesCount, this.#deps.concurrency - 1);
    const poll = this.#planner.start({
      idleCount: this.#idleCount - keptCount,
      prefetchedCount: prefetcher.unorderedCount,
      isReporting,
      hasPrefetchSession: prefetcher.sessionId !== undefined,
    });
    if (poll !== undefined) void this.#send(poll);
  }

  async #send(poll: PlannedPoll, onAnswered?: () => void): Promise<void> {
    await this.#poller.poll(poll);
    onAnswered?.();
    this.#planner.finish(poll);
    this.#deps.onPollFinished();
  }

  /** Takes on the jobs in a response, and returns how many it had a use for. */
  #accept({ claims, slotCount, sentAtMs, sessionId }: Delivery): number {
    const { clock, retrier, lease, runs, heartbeats } = this.#deps;
    const wanted = this.#keepWanted(claims, slotCount);
    retrier.onResponse();
    if (wanted[0] !== undefined) lease.onGranted(wanted[0].leaseMs);

    // After a suspend, the lease can expire before we read the response. Other workers may have these runs by now.
    const hasExpired = clock.monotonicMs() - sentAtMs >= lease.durationMs;
    // A claim doesn't renew the leases of earlier runs, but those that were aborted no longer need watching.
    if (!hasExpired && runs.values().every(({ abortReason }) => abortReason !== undefined)) lease.renew(sentAtMs);

    for (const claim of wanted) {
      if (runs.get(claim.fencingToken) !== undefined) continue;

      if (hasExpired) this.#release(claim);
      else if (claim.isPrefetched) this.#prefetcher.add(claim, sessionId, sentAtMs);
      else runs.start(claim);
    }

    heartbeats.onRunsAdded();
    return wanted.length;
  }

  /** Each slot starts one job in a turn at most, so that a recall is heard in between. */
  #startPrefetched(): void {
    const { runs, heartbeats } = this.#deps;
    if (this.#prefetcher.size === 0) return;

    for (let count = this.#idleCount - this.#planner.requestedCount; count > 0; count--) {
      const claim = this.#prefetcher.takeNext();
      if (claim === undefined) break;
      runs.start(claim);
    }

    heartbeats.onRunsAdded();
    heartbeats.announceStartsSoon();
  }

  /**
   * Gives back the claims of stopped tasks, and those that need more than `slotCount` slots. A repeated response
   * doesn't say which of its jobs were prefetched.
   */
  #keepWanted(claims: readonly Claim[], slotCount: number): readonly Claim[] {
    let freeCount = slotCount;
    return claims.filter((claim) => {
      const isWanted = this.#tasks.get(claim.task) !== "stopped" && (claim.isPrefetched || freeCount-- > 0);
      if (!isWanted) this.#release(claim);
      return isWanted;
    });
  }

  /** Gives back a run that hasn't started. */
  #release({ runId, fencingToken }: Claim): void {
    this.#deps.reports.add({ report: { runId, fencingToken, outcome: "released" }, bytes: 0 });
  }
}
