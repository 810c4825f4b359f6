/**
 * The test's own record of attempts, independent of Kron's history. A handler runs until the test ends it or it obeys
 * its signal.
 */

import { once } from "node:events";
import { type Kron, NonRetriableError, type RunContext, SnoozeError } from "../../src/index.ts";
import type { Ending, Mishap } from "./sequence.ts";
import type { Attempt, Observation } from "./timer-model.ts";
import { Workflow } from "./workflow.ts";

/** The length of a tick. It's less than an hour because Kron holds jobs for a minute after the clock jumps that far. */
export const tickMs = 1_800_000;

/** What a deployment needs to run a test's jobs. */
export interface Handlers {
  readonly handler: (context: RunContext) => Promise<unknown>;
  /** Called before each of an app's starts. A server's workers declare nothing. */
  declare?(kron: Kron, nowMs: number): Promise<void>;
  reportProgress(): void;
  whileStopping(stop: () => Promise<void>): Promise<void>;
}

interface Entry {
  readonly workflow: Workflow;
  readonly context: RunContext;
  /** Undefined once the handler has ended. */
  end: ((ending: Ending | (() => Promise<void>)) => void) | undefined;
}

/** Provides the handler, and records its calls. */
export class Ledger implements Handlers {
  /** Invariant violations detected as handlers started. */
  readonly violations: string[] = [];
  /** Whether handlers keep running after their signal is aborted. */
  hangs: boolean;
  readonly #entries = new Map<string, Entry[]>();
  readonly #starts: string[] = [];
  readonly #zeroMs: number;

  /** `zeroMs` is when the first tick starts. */
  constructor(zeroMs: number, hangs: boolean) {
    this.#zeroMs = zeroMs;
    this.hangs = hangs;
  }

  readonly handler = (context: RunContext): Promise<void> =>
    new Promise((resolve, reject) => {
      const workflow = new Workflow(context, this.#entriesOf(context.timerId).length, tickMs);
      workflow.skipPast(this.#entriesOf(context.timerId).map((each) => each.workflow));
      const entry: Entry = { context, workflow, end: undefined };
      this.#checkInvariants(context);
      entry.end = (ending) => {
        entry.end = undefined;
        if (typeof ending === "function") ending().then(resolve, reject);
        else if (ending === "succeed") resolve();
        else if (ending === "snooze") reject(new SnoozeError(tickMs));
        else if (ending === "die") reject(new NonRetriableError("Died"));
        else if (ending === "fail" || context.signal.aborted) reject(new Error("Failed"));
        else workflow[ending]().then(resolve, reject);
      };
      this.#entriesOf(context.timerId).push(entry);
      this.#starts.push(context.timerId);
      const onAbort = (): void => (this.hangs ? undefined : entry.end?.("fail"));
      if (context.signal.aborted) onAbort();
      else context.signal.addEventListener("abort", onAbort);
    });

  /** Returns the index of the timer's latest attempt, or -1 if it has had none. */
  latestAttempt(id: string): number {
    return this.#entriesOf(id).length - 1;
  }

  /** Returns the IDs of the jobs that have started since the last call, in order. */
  takeStarts(): string[] {
    return this.#starts.splice(0);
  }

  /** Returns the ID of the job that a recurring timer's attempt belongs to. */
  jobIdOf(id: string, attempt: number): string {
    return this.#entriesOf(id)[attempt]?.context.jobId ?? `${id}@run_zzzzzzzzzz`;
  }

  /** Ends an attempt if it's still running. */
  end(id: string, attempt: number, ending: Ending): void {
    this.#entriesOf(id)[attempt]?.end?.(ending);
  }

  /** Reports progress for every running attempt. */
  reportProgress(): void {
    for (const { context, end } of [...this.#entries.values()].flat()) if (end !== undefined) context.progress(0);
  }

  /** Saves the cursor of every running attempt that hasn't been aborted, which may abort it. */
  async saveCursors(cursor: number): Promise<void> {
    for (const { context } of this.#unaborted) {
      await context.saveCursor(cursor).catch((error: unknown) => {
        if (error !== context.signal.reason) throw error;
      });
    }
  }

  /** Takes the first step in each of those attempts. */
  async takeSteps(): Promise<void> {
    for (const { context, workflow, end } of this.#unaborted) {
      await Promise.race([workflow.reserve(), once(context.signal, "abort")]);
      // An attempt that stops at a step never returns to its handler.
      if (context.signal.aborted) end?.("fail");
    }
  }

  /** Has each of those attempts run the rest of its workflow. */
  runWorkflows(mishap: Mishap | undefined): void {
    for (const { workflow, end } of this.#unaborted) end?.(() => workflow.run(mishap));
  }

  get #unaborted(): Entry[] {
    return [...this.#entries.values()]
      .flat()
      .filter(({ context, end }) => end !== undefined && !context.signal.aborted);
  }

  /** Runs `stop`, during which every handler obeys its signal. */
  async whileStopping(stop: () => Promise<void>): Promise<void> {
    const { hangs } = this;
    this.hangs = false;
    const stopped = stop();
    for (const entry of [...this.#entries.values()].flat()) if (entry.context.signal.aborted) entry.end?.("fail");
    await stopped;
    this.hangs = hangs;
  }

  observe(id: string): Pick<Observation, "attempts" | "handler"> {
    const entries = this.#entriesOf(id);
    const running = entries.find(({ end }) => end !== undefined);
    const handler = running === undefined ? "idle" : running.context.signal.aborted ? "aborted" : "running";
    const keys = entries.map(({ context }) => context.idempotencyKey);
    const distinctKeys = [...new Set(keys)];
    const stepKeys = [...new Set(entries.flatMap(({ workflow }) => Object.values(workflow.keys)))];
    const attempts = entries.map(
      ({ context: { payload, scheduledAt: date, attempt, snoozeCount, cursor }, workflow }, index): Attempt => {
        const scheduledAt = Math.floor((date.getTime() - this.#zeroMs) / tickMs);
        return {
          payload,
          key: distinctKeys.indexOf(keys[index] as string),
          scheduledAt,
          attempt,
          snoozeCount,
          cursor,
          results: { ...workflow.results },
          stepKeys: Object.fromEntries(
            Object.entries(workflow.keys).map(([name, key]) => [name, stepKeys.indexOf(key)]),
          ),
        };
      },
    );
    return { attempts, handler };
  }

  #checkInvariants({ timerId, idempotencyKey, scheduledAt }: RunContext): void {
    const earlier = this.#entriesOf(timerId);
    if (earlier.some(({ end }) => end !== undefined)) this.violations.push(`${timerId}: two attempts overlap`);
    if (
      earlier.some(
        ({ context }) =>
          context.idempotencyKey === idempotencyKey && context.scheduledAt.getTime() !== scheduledAt.getTime(),
      )
    )
      this.violations.push(`${timerId}: the scheduledAt of ${idempotencyKey} changed`);
  }

  #entriesOf(id: string): Entry[] {
    const entries = this.#entries.get(id) ?? [];
    this.#entries.set(id, entries);
    return entries;
  }
}
