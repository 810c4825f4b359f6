/**
 * Checks that a saved step never runs again, that an acknowledged signal is never lost, and that a job takes the same
 * path in every attempt. Reports from several processes arrive in any order, so attempts are ordered by fencing token.
 */

import { getOrCreate } from "../../src/primitives/maps.ts";

export type WorkflowEvent =
  | { readonly type: "enqueued" }
  /** A signal was acknowledged as the first of its name. */
  | { readonly type: "signaled"; readonly value: string }
  /** A step's function was called. */
  | { readonly type: "ran"; readonly point: string; readonly token: number }
  /** The handler got this value from a step, a race, or a wait. */
  | { readonly type: "passed"; readonly point: string; readonly token: number; readonly value: string };

export type WorkflowFact = WorkflowEvent & { readonly kind: "workflow"; readonly id: string };

export class WorkflowChecker {
  /** What `finish` has checked. */
  readonly counts = { replayedSteps: 0, signals: 0, timedOutWaits: 0 };
  readonly #events = new Map<string, WorkflowEvent[]>();
  readonly #possiblyLost = new Set<string>();

  /** `mayBeLost` excuses the job, because the database may roll back what it does now. */
  record(fact: WorkflowFact, mayBeLost = false): void {
    getOrCreate(this.#events, fact.id, () => []).push(fact);
    if (mayBeLost) this.#possiblyLost.add(fact.id);
  }

  /** Returns the problems. Call it once, after every job has had time to finish. */
  finish(): string[] {
    const jobs = [...this.#events].filter(([id]) => !this.#possiblyLost.has(id));
    return jobs.flatMap(([id, events]) => Array.from(this.#check(events), (problem) => `${id} ${problem}`));
  }

  *#check(events: readonly WorkflowEvent[]): Generator<string> {
    const passes = events.filter((event) => event.type === "passed").sort((a, b) => a.token - b.token);
    const firstAt = (point: string) => passes.find((pass) => pass.point === point);
    if (firstAt("end") === undefined) yield "never reached its end";
    if (firstAt("prompt")?.value === "undefined") this.counts.timedOutWaits += 1;

    for (const { point, value } of passes)
      if (value !== firstAt(point)?.value) yield `got ${firstAt(point)?.value} at ${point}, and later ${value}`;

    for (const { point, token } of events.filter((event) => event.type === "ran")) {
      if (token > (firstAt(point)?.token ?? token)) yield `ran ${point} again after it was saved`;
      if (passes.some((pass) => pass.point === point && pass.value === `${token}` && pass.token > token))
        this.counts.replayedSteps += 1;
    }

    for (const { value } of events.filter((event) => event.type === "signaled")) {
      if (value !== firstAt("approval")?.value) yield `lost the signal ${value}`;
      if (value !== "drain") this.counts.signals += 1;
    }
  }
}
