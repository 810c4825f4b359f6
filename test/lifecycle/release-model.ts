/** The "Deploys" section of docs/reference/lifecycle.md, as code. Times are in ticks, which are half an hour each. */

/** What a release's code, or a call at run time, says about a timer. */
export interface Declaration {
  readonly task: string;
  /** The zone of an expression that's due every three hours, in hours east of UTC. Without one, it's the slow timer. */
  readonly offset?: number;
}

export const expressionTicks = 6;
/** The slow timer's interval is over a day. Its `starts` is the time of each boot. */
export const slowTicks = 60;
export const times = { expression: 9, slow: 2 };
/** Every job stores its task's name in a step, and then sleeps until this many ticks have begun. */
export const sleepTicks = 2;

interface Job {
  readonly dueAt: number;
  readonly task: string;
  readonly wakesAt: number;
  state: "scheduled" | "completed" | "dead";
}

interface Timer extends Declaration {
  readonly createdAt: number;
  readonly jobs: Job[];
  /** The earliest due time that has no outcome. */
  nextAt: number;
  hasComeDue: boolean;
  isRunning: boolean;
}

export class ReleaseModel {
  now = 0;
  readonly #timers = new Map<string, Timer>();
  /** The IDs that a release has declared, as opposed to those scheduled at run time. */
  readonly #inCode = new Set<string>();
  readonly #zeroTick: number;

  /** `zeroTick` is the number of ticks from the epoch until `now` is 0. */
  constructor(zeroTick: number) {
    this.#zeroTick = zeroTick;
  }

  deploy(declarations: Readonly<Record<string, Declaration>>): void {
    for (const id of this.#inCode) (this.#timers.get(id) as Timer).isRunning = false;
    for (const [id, declaration] of Object.entries(declarations)) {
      this.#inCode.add(id);
      this.schedule(id, declaration);
    }
  }

  schedule(id: string, declaration: Declaration): void {
    const { now } = this;
    const { offset, task } = declaration;
    const before = this.#timers.get(id);
    if (before === undefined) {
      const nextAt = offset === undefined ? now + slowTicks : this.#firstAfter(now, offset);
      this.#timers.set(id, { ...declaration, createdAt: now, jobs: [], nextAt, hasComeDue: false, isRunning: true });
      return;
    }

    for (const job of before.jobs) if (job.state === "scheduled" && job.task !== task) job.state = "dead";
    if (offset !== undefined && offset !== before.offset) this.#moveZone(before, offset);
    this.#timers.set(id, { ...before, ...declaration, isRunning: true });
  }

  /** Wakes the jobs that are due, and starts the latest due time of each timer that's running. */
  settle(): void {
    const { now } = this;
    for (const timer of this.#timers.values()) {
      for (const job of timer.jobs) if (job.state === "scheduled" && job.wakesAt <= now) job.state = "completed";
      if (!timer.isRunning || timer.nextAt > now || isUsedUp(timer)) continue;

      skipToFuture(timer, now);
      const dueAt = timer.nextAt - periodOf(timer);
      timer.jobs.push({ dueAt, task: timer.task, wakesAt: now + sleepTicks, state: "scheduled" });
    }
  }

  /** A completed job's result names its task, and then the task that made its step. */
  observe(): Record<string, { jobs: string[]; next: number[] }> {
    return Object.fromEntries(
      Array.from(this.#timers, ([id, timer]) => {
        const jobs = timer.jobs.map(
          ({ dueAt, task, state }) => `${dueAt} ${state === "completed" ? [task, task] : state}`,
        );
        return [id, { jobs: jobs.sort(), next: isUsedUp(timer) || !timer.isRunning ? [] : [timer.nextAt] }];
      }),
    );
  }

  /** What's already due is missed. The next due time keeps its local time, unless the timer has no place to keep yet. */
  #moveZone(timer: Timer, offset: number): void {
    const { now } = this;
    const { hasComeDue } = timer;
    skipToFuture(timer, now);

    const movedAt = timer.nextAt + 2 * ((timer.offset as number) - offset);
    const keepsPlace = hasComeDue || (movedAt <= now && movedAt > timer.createdAt);
    timer.nextAt = keepsPlace ? movedAt : this.#firstAfter(now, offset);
  }

  #firstAfter(tick: number, offset: number): number {
    return tick + expressionTicks - ((this.#zeroTick + tick + 2 * offset) % expressionTicks);
  }
}

function skipToFuture(timer: Timer, now: number): void {
  for (; timer.nextAt <= now; timer.nextAt += periodOf(timer)) timer.hasComeDue = true;
}

function periodOf({ offset }: Timer): number {
  return offset === undefined ? slowTicks : expressionTicks;
}

function isUsedUp({ offset, jobs }: Timer): boolean {
  return jobs.length === (offset === undefined ? times.slow : times.expression);
}
