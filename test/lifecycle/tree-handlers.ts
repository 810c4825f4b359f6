/** The handler that `tree-model.ts` describes. It waits at each gate until the test lets it through. */

import { type KronError, NonRetriableError, type RunContext } from "../../src/index.ts";
import { task } from "./driver.ts";
import type { Handlers } from "./ledger.ts";
import type { Gate, Shape } from "./tree-model.ts";

interface Waiter {
  readonly gate: Gate;
  readonly context: RunContext;
  /** The outcomes that the handler got from its call. A completed child's is its result, which is its ID. */
  readonly outcomes: readonly unknown[];
  release(error?: Error): void;
}

export class TreeHandlers implements Handlers {
  readonly waiters = new Map<string, Waiter>();
  readonly gateCounts = new Map<string, number>();

  readonly handler = async (context: RunContext): Promise<string> => {
    const { jobId, step } = context;
    const { kind } = context.payload as Shape;
    if (kind === "leaf") return this.#wait("work", context).then(() => jobId);

    await step("prepare", () => this.#wait("prepare", context));
    const { outcomes, error } = await callChildren(context);
    if (error !== undefined && (kind === "uncaught" || kind === "strict")) throw error;

    await step("finish", () => this.#wait("finish", context, outcomes));
    if (error !== undefined && kind === "refunding") throw error;
    return jobId;
  };

  reportProgress(): void {
    for (const { context } of this.waiters.values()) context.progress(0);
  }

  whileStopping(stop: () => Promise<void>): Promise<void> {
    return stop();
  }

  #wait(gate: Gate, context: RunContext, outcomes: readonly unknown[] = []): Promise<void> {
    const { jobId, signal } = context;
    this.gateCounts.set(jobId, (this.gateCounts.get(jobId) ?? 0) + 1);

    return new Promise((resolve, reject) => {
      const onAbort = (): void => release(new Error("Aborted"));
      const release = (error?: Error): void => {
        this.waiters.delete(jobId);
        signal.removeEventListener("abort", onAbort);
        if (error === undefined) resolve();
        else reject(error);
      };

      this.waiters.set(jobId, { gate, context, outcomes, release });
      if (signal.aborted) onAbort();
      else signal.addEventListener("abort", onAbort);
    });
  }
}

async function callChildren(context: RunContext): Promise<{ readonly outcomes: unknown[]; readonly error?: Error }> {
  const { kind, children } = context.payload as Shape;
  if (kind === "uncaught" || kind === "refunding") {
    return context.invoke("children", task, children[0]).then(
      (result) => ({ outcomes: [result] }),
      (error: KronError) => ({ outcomes: [error.details?.state ?? error.message], error }),
    );
  }

  const list = children.map((payload) => ({ payload }));
  const results = await context.invokeMany("children", task, list);
  const outcomes = results.map(({ state, result }) => (state === "completed" ? result : state));
  if (results.every(({ state }) => state === "completed")) return { outcomes };
  return { outcomes, error: new NonRetriableError("A child failed") };
}
