/**
 * A reference model of jobs that invoke other jobs, written from "Children" in `docs/reference/lifecycle.md`.
 * `tree-handlers.ts` has the handler that it assumes.
 */

/**
 * A job's payload. A parent takes the step `prepare`, makes the call `children`, and takes the step `finish`. Its kind
 * says what it does if a child didn't complete:
 *
 * - `uncaught` uses `invoke`, and dies of its error.
 * - `refunding` uses `invoke`, catches the error, carries on, and then throws it again.
 * - `strict` uses `invokeMany`, and dies at once.
 * - `lenient` uses `invokeMany`, and carries on.
 */
export interface Shape {
  readonly kind: "leaf" | "uncaught" | "refunding" | "strict" | "lenient";
  /** Its position in its parent's call. */
  readonly index: number;
  readonly children: readonly Shape[];
}

/** Where a handler waits for the test. */
export type Gate = "work" | "prepare" | "finish";
export type RestartOption = "keepProgress" | "startOver" | "from";
export type Verdict = "ok" | "KRON_JOB_STATE";

type Ending = "completed" | "dead" | "cancelled";

/** A parent's call, once it has made it. */
interface Call {
  readonly children: readonly TreeJob[];
  /** The last known outcome of each child, or undefined if it hasn't finished. */
  readonly outcomes: (Ending | undefined)[];
  /** `answered` holds for the run in which the children finished. A `stale` call is made again by the next run. */
  phase: "waiting" | "answered" | "stale" | "carriedOn";
}

export class TreeJob {
  readonly shape: Shape;
  readonly parent: TreeJob | undefined;
  /** A `due` job would be running if it weren't paused. */
  state: Ending | "running" | "scheduled" | "due" | "dismissed" | "removed" = "due";
  gate: Gate | undefined;
  /** How often its handler has reached a gate. */
  gateCount = 0;
  isPaused = false;
  isCancelling = false;
  /** Whether it has been retried, and is waiting for a cancelled child to stop before it retries that. */
  isHeldUp = false;
  call: Call | undefined;
  readonly #jobs: TreeJob[];
  readonly #steps = new Set<Gate>();
  /** Whether it died of the error from `invoke`. */
  #diedOfChild = false;
  /** Whether it has been retried since its parent last saw its outcome. */
  #hasNews = false;

  /** Creates a job, adds it to `jobs` along with any descendants that it comes to have, and starts it. */
  constructor(shape: Shape, jobs: TreeJob[], parent?: TreeJob) {
    this.shape = shape;
    this.parent = parent;
    this.#jobs = jobs;
    jobs.push(this);
    this.#start();
  }

  get isFinished(): boolean {
    return !["running", "scheduled", "due"].includes(this.state);
  }

  /** Whether a plain retry's verdict depends on a finished parent or child, which Kron only checks if it's in memory. */
  get needsRelativesToRetry(): boolean {
    if (this.#isUnwanted) return false;
    return this.parent?.isFinished === true || (this.#wouldDieAgain && this.call?.phase !== "carriedOn");
  }

  /** Lets the handler through its gate. */
  pass(): void {
    this.#steps.add(this.gate as Gate);
    if (this.gate === "work") this.#end("completed");
    else if (this.isCancelling) this.#end("cancelled");
    else this.#replay();
  }

  /** Throws a `NonRetriableError` at the gate. */
  die(): void {
    this.#end(this.isCancelling ? "cancelled" : "dead");
  }

  interrupt(): void {
    if (this.isCancelling) this.#end("cancelled");
    else this.#replay();
  }

  cancel(abort: boolean): void {
    if (this.isFinished) return;

    if (this.state === "running" && !abort) this.isCancelling = true;
    else this.#end("cancelled", abort);
  }

  remove(): Verdict {
    const tree = this.#jobs.filter((job) => job.#isOrDescendsFrom(this));
    if (tree.some(({ state }) => state === "running")) return "KRON_JOB_STATE";

    this.cancel(false);
    for (const job of tree) {
      job.cancel(false);
      job.state = "removed";
    }
    return "ok";
  }

  dismiss(): Verdict {
    if (this.state !== "dead" && this.state !== "dismissed") return "KRON_JOB_STATE";

    this.state = "dismissed";
    return "ok";
  }

  resume(): void {
    this.isPaused = false;
    if (this.state === "due") this.#start();
  }

  retry(option?: RestartOption): Verdict {
    if (!this.isFinished || this.state === "completed") return "KRON_JOB_STATE";
    if (option === undefined && (this.#isUnwanted || this.#wouldDieAgain)) return "KRON_JOB_STATE";

    if (option === "from" || option === "startOver") this.#forget(option);
    this.#reopen();
    return "ok";
  }

  /** Restarts a parent that's waiting. */
  restart(option: "from" | "startOver"): void {
    this.#forget(option);
    this.#start();
  }

  #isOrDescendsFrom(ancestor: TreeJob): boolean {
    if (this === ancestor) return true;
    return this.parent === undefined ? false : this.parent.#isOrDescendsFrom(ancestor);
  }

  /** Whether its parent may have acted on its failure, or no longer wants it done. */
  get #isUnwanted(): boolean {
    const { parent } = this;
    if (parent === undefined) return false;
    if (!parent.call?.children.includes(this)) return true;

    const hasDied = parent.state === "dead" || parent.state === "dismissed";
    if (hasDied && parent.#isUnwanted) return true;
    return !(parent.call.phase === "waiting" || (parent.call.phase === "stale" && hasDied));
  }

  get #wouldDieAgain(): boolean {
    const { call } = this;
    if (!this.#diedOfChild || call === undefined) return false;
    if (call.phase === "carriedOn") return true;

    const isGone = ({ state }: TreeJob): boolean => state === "removed" || state === "dismissed";
    return call.children.every((child) => isGone(child) || (child.#wouldDieAgain && !child.#hasNews));
  }

  #forget(option: "from" | "startOver"): void {
    // That includes a child that was retried after this job had stopped waiting for it.
    const children = this.call?.children ?? [];
    this.call = undefined;
    for (const child of children) child.cancel(false);

    this.#steps.delete("finish");
    if (option === "startOver") this.#steps.clear();
  }

  #reopen(): void {
    this.state = "due";
    this.#diedOfChild = false;
    this.#hasNews = true;
    this.#tellParent();
    this.#start();
  }

  #start(): void {
    this.state = this.isPaused ? "due" : "running";
    if (!this.isPaused) this.#replay();
  }

  /** Runs the handler up to its next gate, its wait, or its end. */
  #replay(): void {
    const { call } = this;
    const { kind } = this.shape;
    const hasFailed = call?.outcomes.some((outcome) => outcome !== "completed") === true;

    if (kind === "leaf") this.#reach("work");
    else if (!this.#steps.has("prepare")) this.#reach("prepare");
    else if (call === undefined || (call.phase === "stale" && hasFailed)) this.#invoke();
    else if (hasFailed && (kind === "uncaught" || kind === "strict")) this.#dieOfCall();
    else this.#carryOn(call, hasFailed);
  }

  #carryOn(call: Call, hasFailed: boolean): void {
    call.phase = "carriedOn";
    if (!this.#steps.has("finish")) this.#reach("finish");
    else if (hasFailed && this.shape.kind === "refunding") this.#dieOfCall();
    else this.#end("completed");
  }

  #reach(gate: Gate): void {
    this.gate = gate;
    this.gateCount += 1;
  }

  #dieOfCall(): void {
    this.#diedOfChild = this.shape.kind !== "strict";
    this.#end("dead");
  }

  #invoke(): void {
    this.gate = undefined;
    this.state = "scheduled";
    if (this.call === undefined) {
      const children = this.shape.children.map((shape) => new TreeJob(shape, this.#jobs, this));
      this.call = { children, outcomes: children.map(() => undefined), phase: "waiting" };
      this.#wakeIfAnswered();
      return;
    }

    const { call } = this;
    this.isHeldUp = call.children.some(({ isCancelling }) => isCancelling);
    if (this.isHeldUp) return;

    for (const child of call.children) {
      if (child.state === "cancelled" || (child.state === "dead" && !child.#wouldDieAgain)) child.#reopen();
    }

    call.phase = "waiting";
    for (const child of call.children) child.#recordOutcome(call);
    this.#wakeIfAnswered();
  }

  #end(state: Ending, abort = false): void {
    Object.assign(this, { state, gate: undefined, isCancelling: false, isPaused: false });
    this.#abandonChildren(abort);
    if (this.call?.phase === "answered") this.call.phase = "stale";
    if (this.parent?.isHeldUp) this.parent.#invoke();
    else this.#tellParent();
  }

  #abandonChildren(abort: boolean): void {
    if (this.call?.phase !== "waiting") return;

    this.call.phase = "stale";
    for (const child of this.call.children) child.cancel(abort);
  }

  #tellParent(): void {
    const { parent } = this;
    if (parent?.call?.phase !== "waiting" || !parent.call.children.includes(this)) return;

    this.#recordOutcome(parent.call);
    parent.#wakeIfAnswered();
  }

  #recordOutcome({ outcomes }: Call): void {
    const { state, shape } = this;
    this.#hasNews = !this.isFinished;
    if (state === "removed") outcomes[shape.index] ??= "cancelled";
    else if (state === "dismissed") outcomes[shape.index] = "dead";
    else outcomes[shape.index] = this.isFinished ? (state as Ending) : undefined;
  }

  #wakeIfAnswered(): void {
    if (this.call === undefined || this.call.outcomes.includes(undefined)) return;

    this.call.phase = "answered";
    this.#start();
  }
}
