/** Runs random operations on a tree of jobs, and compares every job, and what its handler saw, with `TreeJob`. */

import { until } from "../../scripts/harness/deadline.ts";
import { type JobView, NonRetriableError } from "../../src/index.ts";
import { Seeded } from "../support/seeded.ts";
import { withEviction } from "./check.ts";
import { expectResult } from "./check-dependencies.ts";
import type { Deployment } from "./deployments.ts";
import { task } from "./driver.ts";
import { choose } from "./sequence.ts";
import { TreeHandlers } from "./tree-handlers.ts";
import { type RestartOption, type Shape, TreeJob } from "./tree-model.ts";

const maxDepth = 3;
/** A `Worker` has 16 slots, and the model has no queue. */
const maxLeaves = 4;
const maxRunning = 8;

/** Throws if a child is created twice or never, if a parent wakes early or never, or if a retry goes too far. */
export async function checkTrees(seed: number, length: number, deployment: Deployment): Promise<void> {
  const evicts = seed % 2 === 0;
  const checker = new TreeChecker(seed, deployment, evicts);
  try {
    const problems = await withEviction(evicts, () => checker.run(length).then(() => deployment.doctor()));
    if (problems.length > 0) throw new Error(problems.join("\n"));
  } catch (error) {
    throw new Error([`KRON_SEED=${seed}`, ...checker.trace, (error as Error).message].join("\n"), { cause: error });
  }
}

class TreeChecker {
  readonly trace: string[] = [];
  readonly #random: Seeded;
  readonly #deployment: Deployment;
  readonly #evicts: boolean;
  readonly #handlers = new TreeHandlers();
  readonly #jobs: TreeJob[] = [];
  /** Kron chooses a child's ID, so each is learned when its job appears. */
  readonly #ids = new Map<TreeJob, string>();
  /** A job that's interrupted repeatedly has to wait, which the queue's model covers. */
  readonly #interrupted = new Set<TreeJob>();
  /** Where the current tree begins in `#jobs`. */
  #rootPosition = 0;

  constructor(seed: number, deployment: Deployment, evicts: boolean) {
    this.#evicts = evicts;
    this.#random = new Seeded(seed);
    this.#deployment = deployment;
  }

  async run(length: number): Promise<void> {
    try {
      await this.#deployment.start(this.#handlers);
      for (let count = 0; count < length; count++) {
        await this.#step();
        await this.#compare();
      }
    } finally {
      await this.#deployment.stop();
    }
  }

  async #step(): Promise<void> {
    const random = this.#random;
    const jobs = this.#jobs.slice(this.#rootPosition).filter(({ state }) => state !== "removed");
    const running = jobs.filter(({ state }) => state === "running");
    // A parent that's held up keeps starting to check on its children, so a call could find it in either state.
    if (jobs.some(({ isHeldUp }) => isHeldUp)) return this.#release(random.pick(running));
    if (running.length > 0 && (running.length > maxRunning || random.chance(0.65)))
      return this.#release(random.pick(running));

    const { state = "removed" } = this.#jobs[this.#rootPosition] ?? {};
    const isOver = jobs.every(({ isFinished }) => isFinished);
    if (isOver && (jobs.length === 0 || random.chance(state === "dead" || state === "cancelled" ? 0.1 : 0.6)))
      return this.#enqueue();

    const pick = (isSuited: (job: TreeJob) => boolean): TreeJob =>
      random.pick(jobs.some(isSuited) ? jobs.filter(isSuited) : jobs);
    const failed = pick(hasFailed);
    const waiting = pick((job) => job.state === "scheduled" || job.state === "due");
    return choose(random, [
      [15, () => this.#retry(jobs[0]?.isFinished ? jobs[0] : failed)],
      [20, () => this.#retry(failed)],
      [10, () => this.#retry(failed, random.pick(["keepProgress", "startOver", "from"] as const))],
      [10, () => this.#retryThenRestartParent(pick((job) => hasFailed(job) && hasFailed(job.parent)))],
      [20, () => this.#cancel(random.chance(0.6) ? waiting : random.pick(jobs))],
      [10, () => this.#change("remove", random.chance(0.4) ? waiting : random.pick(jobs))],
      [4, () => this.#change("dismiss", failed)],
      [17, () => this.#disturbWait(waiting)],
      [10, () => this.#injectFault(running)],
    ]);
  }

  async #enqueue(): Promise<void> {
    const shape = this.#createShape(0, 0, maxLeaves);
    this.#rootPosition = this.#jobs.length;
    const root = new TreeJob(shape, this.#jobs);

    this.trace.push(`enqueue ${this.#nameOf(root)} ${describeShape(shape)}`);
    this.#ids.set(root, (await this.#deployment.api.enqueue(task, shape)).id);
  }

  #createShape(index: number, depth: number, leafCount: number): Shape {
    const random = this.#random;
    if (depth === maxDepth || random.chance(0.35 * depth)) return { kind: "leaf", index, children: [] };

    const kind = random.pick(["uncaught", "uncaught", "refunding", "strict", "strict", "lenient"] as const);
    const isSingle = kind === "uncaught" || kind === "refunding";
    const length = isSingle ? 1 : Math.min(leafCount, random.pick([0, 1, 2, 2, 2, 2, 3, 3]));
    const create = (_: unknown, at: number) => this.#createShape(at, depth + 1, Math.floor(leafCount / length));
    return { kind, index, children: Array.from({ length }, create) };
  }

  #release(job: TreeJob): void {
    const dies = this.#random.chance(job.gate === "work" ? 0.35 : 0.1);
    this.trace.push(`${dies ? "die" : "pass"} ${this.#nameOf(job)} at ${job.gate}`);

    this.#interrupted.delete(job);
    if (dies) job.die();
    else job.pass();
    this.#handlers.waiters.get(this.#idOf(job))?.release(dies ? new NonRetriableError("Died") : undefined);
  }

  async #retry(job: TreeJob, choice?: RestartOption): Promise<void> {
    if (this.#evicts && choice === undefined && job.needsRelativesToRetry) return;

    const option = choice === "from" && job.call === undefined ? "startOver" : choice;
    this.trace.push(`retry ${this.#nameOf(job)} ${option ?? ""}`);
    return expectResult(this.#deployment.api.jobs.retry(this.#idOf(job), toOptions(option)), job.retry(option));
  }

  /** Random calls would rarely find a retried child that's still unfinished. */
  async #retryThenRestartParent(job: TreeJob): Promise<void> {
    await this.#retry(job, "keepProgress");
    await this.#compare();
    if (job.parent === undefined || job.parent.state === "removed" || job.isHeldUp) return;
    await this.#retry(job.parent, this.#random.pick(["startOver", "from"] as const));
  }

  async #cancel(job: TreeJob): Promise<void> {
    const abort = this.#random.chance(0.6);
    this.trace.push(`${abort ? "abort" : "cancel"} ${this.#nameOf(job)}`);
    job.cancel(abort);
    await this.#deployment.api.jobs.cancel(this.#idOf(job), { abort });
  }

  #change(op: "remove" | "dismiss", job: TreeJob): Promise<void> {
    this.trace.push(`${op} ${this.#nameOf(job)}`);
    return expectResult(this.#deployment.api.jobs[op](this.#idOf(job)), job[op]());
  }

  async #disturbWait(job: TreeJob): Promise<void> {
    if (job.state !== "scheduled" && !job.isPaused) return;

    const { jobs } = this.#deployment.api;
    const op = job.isPaused ? "resume" : this.#random.pick(["pause", "promote", "from", "startOver"] as const);
    this.trace.push(`${op} ${this.#nameOf(job)}`);
    if (op === "from" || op === "startOver") {
      job.restart(op);
      await jobs.update(this.#idOf(job), { payload: job.shape }, toOptions(op));
      return;
    }

    if (op === "pause") job.isPaused = true;
    if (op === "resume") job.resume();
    await jobs[op](this.#idOf(job));
  }

  async #injectFault(running: readonly TreeJob[]): Promise<void> {
    if (running.some((job) => this.#interrupted.has(job))) return;

    const fault = this.#random.pick(["restart", "crash", "failover"] as const);
    this.trace.push(fault);
    if ((await this.#deployment[fault]()) === undefined) return;

    for (const job of running) {
      this.#interrupted.add(job);
      job.interrupt();
    }
  }

  async #compare(): Promise<void> {
    let differences: string[] = [];
    const isSettled = async (): Promise<boolean> => {
      await this.#deployment.settle?.();
      const { items } = await this.#deployment.api.jobs.list({ task, limit: 1_000 });
      differences = this.#findDifferences(items);
      return differences.length === 0;
    };

    // Even on a virtual clock, the first call takes real time, because Kron loads the code for it.
    await until(isSettled, () => differences.join("\n"), 20_000);
  }

  #findDifferences(views: readonly JobView[]): string[] {
    const known = new Set(this.#ids.values());
    const unexpected: string[] = [];
    for (const view of views.filter(({ id }) => !known.has(id))) {
      const job = this.#jobs.find((each) => !this.#ids.has(each) && this.#isChild(each, view));
      if (job === undefined) unexpected.push(`${view.id} shouldn't exist`);
      else this.#ids.set(job, view.id);
    }

    const mismatches = this.#jobs.flatMap((job) => {
      const expected = this.#describeModel(job);
      const actual = this.#describeActual(this.#idOf(job), views);
      return expected === actual ? [] : `${this.#nameOf(job)}: expected ${expected}, got ${actual}`;
    });
    return [...unexpected, ...mismatches];
  }

  #isChild({ parent, shape }: TreeJob, { parentId, payload }: JobView): boolean {
    return parent !== undefined && parentId === this.#idOf(parent) && (payload as Shape).index === shape.index;
  }

  #describeModel({ state, isPaused, isCancelling, gate, gateCount, call }: TreeJob): string {
    const results = call?.children.map((child, index) =>
      call.outcomes[index] === "completed" ? this.#idOf(child) : call.outcomes[index],
    );
    const outcomes = gate === "finish" ? results : undefined;
    return describeJob(isPaused ? "paused" : state, isCancelling, gateCount, gate, outcomes);
  }

  #describeActual(id: string, views: readonly JobView[]): string {
    const { state = "removed", isCancelling = false } = views.find((view) => view.id === id) ?? {};
    const { gate, outcomes } = this.#handlers.waiters.get(id) ?? {};
    return describeJob(state, isCancelling, this.#handlers.gateCounts.get(id) ?? 0, gate, outcomes);
  }

  #idOf(job: TreeJob): string {
    return this.#ids.get(job) ?? "unknown";
  }

  /** Names a job by its order of creation, after its ancestors. */
  #nameOf(job: TreeJob): string {
    return `${job.parent === undefined ? "" : this.#nameOf(job.parent)}/${this.#jobs.indexOf(job)}`;
  }
}

function hasFailed(job: TreeJob | undefined): boolean {
  return job?.isFinished === true && job.state !== "completed";
}

function toOptions(option: RestartOption | undefined) {
  return option === "from" ? { from: "children" } : option && { [option]: true };
}

function describeShape({ kind, children }: Shape): string {
  return kind === "leaf" ? kind : `${kind}(${children.map(describeShape).join(", ")})`;
}

function describeJob(
  state: string,
  isCancelling: boolean,
  gateCount: number,
  gate: string | undefined,
  outcomes: readonly unknown[] = [],
): string {
  const place = gate === undefined ? "" : ` at ${gate} [${outcomes.join(", ")}]`;
  return `${isCancelling ? "cancelling" : state}${place} after ${gateCount} gates`;
}
