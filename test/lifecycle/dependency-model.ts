/** A reference model of `dependsOn`. It recomputes everything after each step, where Kron keeps counts. */

import type { DependencyCondition, JobState } from "../../src/index.ts";

/** A job in the model. With no limits, a job runs as soon as nothing holds it. */
export interface ModelJob {
  phase: "pending" | "running" | "completed" | "dead" | "dismissed" | "cancelled";
  on: DependencyCondition;
  /** The dependencies that it hasn't seen complete. Empty once it's released. */
  awaited: string[];
  /** The dependencies that had failed when it was released. A merged request brings them back, if it accepts failures. */
  failed: string[];
  isPaused: boolean;
  /** Whether it's dead because of a dependency. */
  hasFailed: boolean;
}

/** The operations that take only an ID. */
export const changes = ["cancel", "retry", "remove", "dismiss", "pause", "resume"] as const;

/** Each operation returns "ok" or an error code. Only `end` applies to a running job. */
export class DependencyModel {
  readonly jobs = new Map<string, ModelJob>();
  readonly startCounts = new Map<string, number>();

  stateOf(id: string): JobState | undefined {
    const job = this.jobs.get(id);
    if (job?.phase !== "pending") return job?.phase;
    return job.isPaused ? "paused" : "blocked";
  }

  /** Enqueues with `unique: "waiting"`. */
  enqueue(id: string, dependsOn: { jobs: string[]; on: DependencyCondition } | undefined): string {
    const { jobs = [], on = "completed" } = dependsOn ?? {};
    const job = this.jobs.get(id);
    const merged = job?.phase === "pending" && jobs.length > 0 ? job : undefined;
    const earlier = [...(merged?.awaited ?? []), ...(on === "finished" ? (merged?.failed ?? []) : [])];
    const awaited = [...new Set([...earlier, ...jobs])];

    const isConflict = merged !== undefined && merged.awaited.length > 0 && merged.on !== on;
    if (isConflict || jobs.some((other) => !this.jobs.has(other)) || awaited.some((other) => this.#leadsTo(other, id)))
      return "KRON_DEPENDENCY_INVALID";

    if (merged !== undefined) Object.assign(merged, { on, awaited, failed: [] });
    else if (job?.phase !== "pending")
      this.jobs.set(id, { phase: "pending", on, awaited, failed: [], isPaused: false, hasFailed: false });
    return "ok";
  }

  end(id: string, ending: "succeed" | "die"): void {
    (this.jobs.get(id) as ModelJob).phase = ending === "succeed" ? "completed" : "dead";
  }

  change(op: (typeof changes)[number], id: string): string {
    const job = this.jobs.get(id) as ModelJob;
    const isPending = job.phase === "pending";
    switch (op) {
      case "cancel":
        if (isPending) Object.assign(job, { phase: "cancelled", isPaused: false });
        return "ok";
      case "remove":
        this.jobs.delete(id);
        return "ok";
      case "dismiss":
        if (job.phase !== "dead" && job.phase !== "dismissed") return "KRON_JOB_STATE";
        Object.assign(job, { phase: "dismissed", hasFailed: false });
        return "ok";
      case "retry":
        return this.#retry(id, job);
      default:
        if (!isPending) return "KRON_JOB_STATE";
        job.isPaused = op === "pause";
        return "ok";
    }
  }

  /** Starts an attempt. */
  start(id: string): void {
    (this.jobs.get(id) as ModelJob).phase = "running";
    this.startCounts.set(id, (this.startCounts.get(id) ?? 0) + 1);
  }

  /** Releases, starts, and fails jobs until nothing more changes. */
  settle(): void {
    for (let round = 0; round < this.jobs.size; round++) for (const [id, job] of this.jobs) this.#advance(id, job);
  }

  #advance(id: string, job: ModelJob): void {
    job.awaited = job.awaited.filter((other) => this.jobs.get(other)?.phase !== "completed");
    if (job.phase !== "pending") return;

    const failed = job.awaited.filter((other) => this.#isOver(other));
    if (job.on === "completed" && failed.length > 0)
      Object.assign(job, { phase: "dead", hasFailed: true, isPaused: false });
    else if (failed.length === job.awaited.length) {
      this.#release(job);
      if (!job.isPaused) this.start(id);
    }
  }

  #release(job: ModelJob): void {
    job.failed.push(...job.awaited.filter((other) => this.#isOver(other)));
    job.awaited = [];
  }

  #retry(id: string, job: ModelJob): string {
    if (job.phase === "pending" || job.phase === "completed") return "KRON_JOB_STATE";
    if (job.awaited.some((other) => this.#leadsTo(other, id))) return "KRON_DEPENDENCY_INVALID";

    this.#reopen(id, job);
    return "ok";
  }

  #reopen(id: string, job: ModelJob): void {
    Object.assign(job, { phase: "pending", hasFailed: false });
    for (const [otherId, other] of this.jobs) {
      const isRepaired =
        other.hasFailed && other.awaited.includes(id) && !other.awaited.some((each) => this.#isOver(each));
      if (isRepaired) this.#reopen(otherId, other);
    }
  }

  #isOver(id: string): boolean {
    const phase = this.jobs.get(id)?.phase;
    return phase !== "pending" && phase !== "running";
  }

  #leadsTo(from: string, to: string): boolean {
    const job = this.jobs.get(from);
    const awaited = job?.phase === "pending" || job?.hasFailed ? job.awaited : [];
    return from === to || awaited.some((next) => this.#leadsTo(next, to));
  }
}
