/** Combines the runners of a runtime: each attempt goes to the runner for its kind of target. */

import { isFunction, type TargetSpec } from "../core/target.ts";
import type { TaskLimit } from "../core/task-limit.ts";
import type { AttemptEnd, AttemptHandle, AttemptOrder, Runner, TargetRunner } from "../ports.ts";

/** Runners of targets that are part of definitions, by kind. */
export type TargetRunners = Readonly<Record<Exclude<TargetSpec["kind"], "callback" | "task">, TargetRunner>>;

/** Sends attempts to the runner of their target. */
export class RunnerSet implements Runner {
  readonly #functions: Runner;
  readonly #targets: TargetRunners;
  readonly #targetOf: (slot: number) => TargetSpec;
  readonly #closeTools: () => Promise<void>;
  #isRetired = false;

  /**
   * `functions` executes callbacks and tasks. `closeTools` releases what the target runners share, after they are
   * closed.
   */
  constructor(
    functions: Runner,
    targets: TargetRunners,
    targetOf: (slot: number) => TargetSpec,
    closeTools: () => Promise<void> = () => Promise.resolve(),
  ) {
    this.#functions = functions;
    this.#targets = targets;
    this.#targetOf = targetOf;
    this.#closeTools = closeTools;
  }

  get tasks(): readonly string[] {
    return this.#isRetired ? [] : (this.#functions.tasks ?? []);
  }

  taskLimits(): readonly TaskLimit[] {
    return this.#functions.taskLimits?.() ?? [];
  }

  roomFor(task: string): number {
    return this.#functions.roomFor?.(task) ?? Number.POSITIVE_INFINITY;
  }

  /** Runs of a task wait until a process can execute it. */
  canRun(slot: number): boolean {
    const { kind } = this.#targetOf(slot);
    return kind === "task" || (!this.#isRetired && (kind !== "callback" || this.#functions.canRun(slot)));
  }

  /** Accepts no more runs. A start that was decided before still happens. */
  retire(): void {
    this.#isRetired = true;
  }

  start(order: AttemptOrder, done: (end: AttemptEnd) => void): AttemptHandle {
    const { target } = order;
    return (isFunction(target) ? this.#functions : this.#targets[target.kind]).start(order, done);
  }

  free(slot: number, reference: number): void {
    this.#functions.free?.(slot, reference);
  }

  /** Ends the remaining attempts of the target runners. */
  async close(): Promise<void> {
    await Promise.all(Object.values(this.#targets).map((runner) => runner.close()));
    await this.#closeTools();
  }
}
