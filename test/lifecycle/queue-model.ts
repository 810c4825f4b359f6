/**
 * A reference model of one queue's ordering and limits. The rules leave some choices open, such as where a returning
 * group rejoins the rotation, so instead of predicting each start, the model checks the actual one and throws if it
 * breaks a rule.
 */

import type { Ending } from "./sequence.ts";

/** A queue's limits, where null means none. */
export interface Limits {
  readonly concurrency: number | null;
  readonly globalConcurrency: number | null;
  readonly groupConcurrency: number | null;
  /** The count of a `rate` whose window is longer than the test. */
  readonly rateCount: number | null;
  /** Likewise, for `groupRate`. */
  readonly groupRateCount: number | null;
}

/** An unfinished job. */
export interface QueuedJob {
  readonly id: string;
  readonly group: string | undefined;
  priority: number;
  state: "scheduled" | "retrying" | "waiting" | "running";
  /** Orders jobs by when they became due. A batch's jobs tie. */
  place: number;
  /** Its `place` when it first started, which it returns to after an interruption. */
  firstPlace?: number;
  /** Orders jobs by their first start. In a tie, those that have started go first. */
  startRank: number;
  /** Whether its last attempt was interrupted. */
  keepsPlace: boolean;
  crashes: number;
}

/** The expected state of a queue whose jobs all run in one process. */
export class QueueModel {
  limits: Limits = {
    concurrency: null,
    globalConcurrency: null,
    groupConcurrency: null,
    rateCount: null,
    groupRateCount: null,
  };
  isPaused = false;
  readonly pausedGroups = new Set<string | undefined>();
  jobs: QueuedJob[] = [];
  /** The starts that happened under a `rate`. A restart or failover must not reset it. */
  ratedStartCount = 0;
  /** Likewise, for each group under a `groupRate`. */
  readonly groupStartCounts = new Map<string | undefined, number>();
  #deadCount = 0;
  #lastPlace = 0;
  #startCount = 0;
  /**
   * For each group, the other groups that have started a job since its last start, while it could have gone instead.
   */
  readonly #passedBy = new Map<string | undefined, Set<string | undefined>>();
  readonly #canPrefetch: boolean;

  /** See `Deployment.canPrefetch`. */
  constructor(canPrefetch: boolean) {
    this.#canPrefetch = canPrefetch;
  }

  /** Whether the next job may have been chosen earlier, in which case it can stay ahead of any other. */
  get #mayBePrefetched(): boolean {
    const { concurrency, globalConcurrency, groupConcurrency, rateCount, groupRateCount } = this.limits;
    if ([concurrency, globalConcurrency, groupConcurrency].includes(1)) return false;
    return this.#canPrefetch && concurrency !== null && rateCount === null && groupRateCount === null;
  }

  /** What `counts()` should return. */
  get counts(): Record<QueuedJob["state"] | "dead", number> {
    const counts = { scheduled: 0, retrying: 0, waiting: 0, running: 0, dead: this.#deadCount };
    for (const { state } of this.jobs) counts[state] += 1;
    return counts;
  }

  get isRateUsedUp(): boolean {
    return this.ratedStartCount >= (this.limits.rateCount ?? Number.POSITIVE_INFINITY);
  }

  /**
   * The jobs that may start next: for each group that has room and the most urgent priority, the job that was due
   * first.
   */
  get candidates(): QueuedJob[] {
    const { concurrency, globalConcurrency, groupConcurrency, groupRateCount } = this.limits;
    const running = this.jobs.filter(({ state }) => state === "running");
    const hasRoom = (count: number, limit: number | null): boolean => limit === null || count < limit;
    if (this.isPaused || this.isRateUsedUp) return [];
    if (!hasRoom(running.length, concurrency) || !hasRoom(running.length, globalConcurrency)) return [];
    const open = this.jobs
      .filter(({ state }) => state === "waiting")
      .filter(({ group }) => !this.pausedGroups.has(group))
      .filter(({ group }) => hasRoom(this.groupStartCounts.get(group) ?? 0, groupRateCount))
      .filter((job) => hasRoom(running.filter(({ group }) => group === job.group).length, groupConcurrency))
      .sort((a, b) => a.priority - b.priority || a.place - b.place || a.startRank - b.startRank);
    if (this.#mayBePrefetched) return open;

    const firsts = open.filter((job) => job === open.find(({ group }) => group === job.group));
    return firsts.filter(({ priority }) => priority === open[0]?.priority);
  }

  /** Whether no job has to start. A suspect that's waiting for another one holds up the queue once it's its turn. */
  get canRest(): boolean {
    const { candidates } = this;
    return candidates.length === 0 || (this.#hasRunningSuspect && candidates.some(isSuspect));
  }

  get #hasRunningSuspect(): boolean {
    return this.jobs.some((job) => job.state === "running" && isSuspect(job));
  }

  enqueue(batch: readonly (Pick<QueuedJob, "id" | "priority" | "group"> & { readonly after: number })[]): void {
    const place = ++this.#lastPlace;
    for (const { after, ...job } of batch) {
      const state = after > 0 ? "scheduled" : "waiting";
      this.jobs.push({ ...job, state, place, startRank: Number.MAX_SAFE_INTEGER, keepsPlace: false, crashes: 0 });
    }
  }

  promote(job: QueuedJob): void {
    if (job.state === "waiting") return;
    job.state = "waiting";
    if (!job.keepsPlace) job.place = ++this.#lastPlace;
  }

  cancel(job: QueuedJob): void {
    this.jobs = this.jobs.filter((other) => other !== job);
  }

  /** Records that a job has started, or throws if it shouldn't have. */
  start(id: string): void {
    const { candidates } = this;
    const job = candidates.find((candidate) => candidate.id === id);
    if (job === undefined)
      throw new Error(`${id} started, but the candidates were [${candidates.map((other) => other.id).join(", ")}]`);
    if (isSuspect(job) && this.#hasRunningSuspect) throw new Error(`${id} started alongside another crash suspect`);

    const rivals = this.#mayBePrefetched ? [] : candidates.filter((other) => other !== job).map(({ group }) => group);
    for (const group of this.#passedBy.keys()) if (!rivals.includes(group)) this.#passedBy.delete(group);
    for (const group of rivals) {
      const passedBy = this.#passedBy.get(group) ?? new Set();
      if (passedBy.has(job.group))
        throw new Error(`With ${id}, group ${job.group} has had two turns before group ${group} had one`);
      this.#passedBy.set(group, passedBy.add(job.group));
    }
    if (this.limits.rateCount !== null) this.ratedStartCount += 1;
    if (this.limits.groupRateCount !== null)
      this.groupStartCounts.set(job.group, (this.groupStartCounts.get(job.group) ?? 0) + 1);
    job.state = "running";
    job.firstPlace ??= job.place;
    job.startRank = Math.min(job.startRank, ++this.#startCount);
  }

  /** Call after a step that can reorder the rotation, such as a priority change or a failover. */
  forgetTurns(): void {
    this.#passedBy.clear();
  }

  end(job: QueuedJob, ending: Ending): void {
    if (ending === "fail" || ending === "snooze") job.state = ending === "fail" ? "retrying" : "scheduled";
    else this.cancel(job);
    job.keepsPlace = false;
    if (ending === "die") this.#deadCount += 1;
  }

  /** Returns the running jobs to their original places in line. A job that keeps crashing backs off instead. */
  interrupt(how: "stop" | "crash"): void {
    for (const job of this.jobs.filter(({ state }) => state === "running")) {
      if (how === "crash") job.crashes += 1;
      job.keepsPlace = true;
      job.place = job.firstPlace ?? job.place;
      job.state = how === "crash" && job.crashes > 2 ? "retrying" : "waiting";
    }
  }
}

/** Whether the job may be what keeps crashing the process. */
function isSuspect({ crashes, keepsPlace }: QueuedJob): boolean {
  return crashes >= 2 && keepsPlace;
}
