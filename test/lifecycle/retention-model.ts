/** A reference model of what pruning may change, written from "Retention" in `docs/reference/lifecycle.md`. */

/** A `plain` job returns its value. The others add up two `part` jobs, which are its dependencies or its children. */
export type Kind = "plain" | "dependent" | "parent";

interface Job {
  readonly kind: Kind;
  readonly value: number;
  state: "completed" | "dead";
  /** Whether the history has filled since it finished. */
  mayBeForgotten: boolean;
}

export class RetentionModel {
  /** How often the work with each value has been done, including each part's. */
  readonly workCounts = new Map<number, number>();
  readonly #jobs = new Map<string, Job>();

  has(id: string): boolean {
    return this.#jobs.has(id);
  }

  isDead(id: string): boolean {
    return this.#jobs.get(id)?.state === "dead";
  }

  /** Returns whether it's a duplicate. Only a dead job's ID is freed once it `isForgotten`. */
  enqueue(id: string, kind: Kind, value: number, dies: boolean, isForgotten: boolean): boolean {
    const earlier = this.#jobs.get(id);
    const isFreed = isForgotten && earlier?.state === "dead" && earlier.mayBeForgotten;
    if (earlier !== undefined && !isFreed) return true;

    this.#jobs.set(id, { kind, value, state: dies ? "dead" : "completed", mayBeForgotten: false });
    if (kind !== "plain") for (const part of partsOf(value)) this.workCounts.set(part, 1);
    if (!dies) this.workCounts.set(value, 1);
    return false;
  }

  /** Retries a dead job. Unless that's `isForgotten`, it completes, and its parts don't run again. */
  retry(id: string, isForgotten: boolean): void {
    const job = this.#jobs.get(id) as Job;
    if (isForgotten && !job.mayBeForgotten) throw new Error(`${id} was forgotten, though the history had room`);
    if (isForgotten) return;

    Object.assign(job, { state: "completed", mayBeForgotten: false });
    this.workCounts.set(job.value, 1);
  }

  remove(id: string): void {
    this.#jobs.delete(id);
  }

  fillHistory(): void {
    for (const job of this.#jobs.values()) job.mayBeForgotten = true;
  }

  /** Returns each way that `get` may describe the job. */
  viewsOf(id: string): string[] {
    const job = this.#jobs.get(id);
    if (job === undefined) return ["none"];

    const result = job.kind === "plain" ? job.value : partsOf(job.value).reduce((a, b) => a + b);
    const view = job.state === "dead" ? "dead" : `completed with ${result}`;
    // A job that's still in memory can outlast its row, and then has no result to show.
    const faded = job.state === "dead" ? ["none"] : ["none", "completed with undefined"];
    return job.mayBeForgotten ? [view, ...faded] : [view];
  }
}

export function partsOf(value: number): number[] {
  return [value + 1, value + 2];
}
