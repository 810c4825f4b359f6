/**
 * The answer to "why isn't this running?" The scheduler gives it (`engine/scheduling/delays.ts`), `delay-text.ts` words it,
 * and everything else only passes it on.
 */

import { omitUndefined } from "../../primitives/omit-undefined.ts";
import type { Hold } from "../model/runs/step-report.ts";
import type { Pause } from "../state/queues/pauses.ts";
import type { DependencyProgress } from "./dependency-progress.ts";

/** One reason why due work hasn't started. Later releases may add kinds. */
export type Delay =
  | PauseDelay
  | ConcurrencyDelay
  | RateDelay
  | ({ readonly kind: "dependencies" } & DependencyProgress)
  /** No running process has the handler. `lostWorker` is the last worker that did, if it was lost. */
  | { readonly kind: "noProcess"; readonly task?: string | undefined; readonly lostWorker?: string | undefined }
  /** A worker's code once declared the timer, and no running process does. If a worker is running, it `isLeftOver`. */
  | { readonly kind: "undeclared"; readonly isLeftOver: boolean }
  /** Its queue is `ordered`, and this job in its group has to finish first. */
  | { readonly kind: "order"; readonly aheadId: string }
  /** An earlier job of the same timer, or with the same ID, has to finish first. */
  | { readonly kind: "previousJob" }
  /** Its batch starts once it's full, or else at `untilMs`. */
  | { readonly kind: "batch"; readonly untilMs: number }
  /** One process has taken it, and has yet to start it. */
  | { readonly kind: "prefetched" }
  /** Only workers have its handler, and a worker asks for jobs when it has room. */
  | { readonly kind: "workers" }
  /** A payload in its line is on its way from the database or another node, or can't be read. */
  | { readonly kind: "payload"; readonly reason: string }
  /** The running jobs' payloads are at the memory or disk limit. */
  | { readonly kind: "payloadLimit" }
  /** Retrying jobs have left no room for another run. */
  | { readonly kind: "retryLimit" }
  /** Its handler no longer fits what it has done, so it waits at `step` for a deploy or a release. `reason` says what to change. */
  | { readonly kind: "held"; readonly step: string; readonly reason: string }
  /** Its payload doesn't match the schema of the release that's running. */
  | { readonly kind: "schema" }
  /** The clock may be wrong. After a jump forward or a day of downtime, Kron trusts it at `untilMs`. */
  | { readonly kind: "clock"; readonly untilMs?: number | undefined }
  /** After repeated crashes, the jobs that were interrupted run one at a time. */
  | { readonly kind: "crashes" };

/** A pause. `all` and `tenant` are those of `pauseAll`. */
export interface PauseDelay {
  readonly kind: "pause";
  readonly scope: "all" | "tenant" | "queue" | "task" | "group" | "timer" | "job";
  /** The name of the tenant, queue, task, or group. */
  readonly name?: string | undefined;
  /** Absent if it lasts until it's resumed. */
  readonly untilMs?: number | undefined;
  readonly reason?: string | undefined;
  /** Who paused it, if known. A tenant's job doesn't say. */
  readonly by?: string | undefined;
}

/** A limit on how many jobs run at once. A batch counts as one. */
export interface ConcurrencyDelay {
  readonly kind: "concurrency";
  /**
   * `process` is the `concurrency` of `new Kron()`, which a process's queues share. The others are a queue's `concurrency`,
   * `globalConcurrency`, and `groupConcurrency`.
   */
  readonly scope: "process" | "queue" | "global" | "group";
  /** The name of the group. */
  readonly name?: string | undefined;
  /** For `process` and `queue`, it's per process: the highest, if they differ. */
  readonly limit: number;
  readonly setBy: LimitSource;
}

/** A queue's `rate` or `groupRate`. */
export interface RateDelay {
  readonly kind: "rate";
  readonly scope: "queue" | "group";
  /** The name of the group. */
  readonly name?: string | undefined;
  readonly limit: number;
  readonly withinMs: number;
  readonly setBy: LimitSource;
  /** When it next lets a job start, which may be one that's ahead of this one. */
  readonly untilMs?: number | undefined;
  /** Set while the group is paying off a job that cost more than the limit. */
  readonly cost?: number | undefined;
}

/** Where a limit comes from: Kron's default, your code, or an operator's `update`. */
export type LimitSource = "default" | "code" | "override";

/** Whether a delay lasts however many other jobs finish, so that a place in line says nothing about the wait. */
export function isStanding({ kind }: Delay): boolean {
  return kind === "pause" || kind === "noProcess" || kind === "undeclared";
}

export function delayOfHold({ step, message }: Hold): Delay {
  return { kind: "held", step, reason: message };
}

/** Returns the delay for a pause from `pauseAll`. */
export function delayOfPauseAll(pause: Pause): PauseDelay {
  return pause.tenant === null ? delayOfPause("all", undefined, pause) : delayOfPause("tenant", pause.tenant, pause);
}

export function delayOfPause(
  scope: PauseDelay["scope"],
  name: string | undefined,
  { untilMs, reason, by }: Pick<PauseDelay, "untilMs" | "reason" | "by">,
): PauseDelay {
  return { kind: "pause", scope, ...omitUndefined({ name, untilMs, reason, by }) };
}
