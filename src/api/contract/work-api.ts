/**
 * What a server offers to workers: runs of tasks under a lease.
 *
 * A claim starts an attempt and gives its worker a lease, which the heartbeats of the worker renew. Other requests do not renew it, because
 * the answer with the run may have been lost. When the lease ends, the attempt is over, and the retry policy decides about the next one.
 * The fencing token of a claim is greater than all earlier ones of all timers. Only the current token can end an attempt. Types only.
 */

import type { Tenant } from "../../core/model/ids.ts";
import type { TaskTags } from "../../core/model/tags.ts";
import type { TaskLimit } from "../../core/policy/task-limit.ts";
import type { RouteInput, RouteOutput } from "./routes.ts";
import type { claim } from "./run-schemas.ts";
import type { ValueOf } from "./schema.ts";

/** The registration of a worker. */
export interface WorkerRegistration {
  /** Unique within its tenant; 1 to 200 bytes, like names of timers. */
  readonly id: string;
  readonly tenant: Tenant;
  /** The names of its tasks, at most 1,000. They are only shown to people: each claim names the tasks it is for. */
  readonly tasks: readonly string[];
  /** The length of its leases, from 1 second to 1 day; default 30 seconds. */
  readonly leaseMs?: number | undefined;
  /** The limits of its tasks. */
  readonly limits?: readonly TaskLimit[] | undefined;
  /** The tags of those that have some. */
  readonly tags?: readonly TaskTags[] | undefined;
  /** See `processText`. */
  readonly process?: string | undefined;
}

/** The progress of an attempt, and its new log lines. */
export type ProgressReport = NonNullable<RouteInput<"worker.heartbeat">["progress"]>[number];

/** The answer to a heartbeat. */
export type HeartbeatAnswer = Omit<RouteOutput<"worker.heartbeat">, "ok">;

/** An attempt that its worker must stop, and why. The worker still reports how it ended. */
export type StopOrder = HeartbeatAnswer["stop"][number];

/** A request for work. */
export interface ClaimRequest {
  readonly workerId: string;
  /** Undefined: runs of all tenants; null: of timers without one. */
  readonly tenant?: Tenant | undefined;
  /** At most 1,000 names. */
  readonly tasks: readonly string[];
  /** From 1 to 1,000. */
  readonly max: number;
  /** How long to wait for the first run, from 0 to 60,000. */
  readonly waitMs: number;
  /** Aborted when the worker has gone. Runs that were already claimed are released. */
  readonly signal: AbortSignal;
  /** A repeated id gives the same runs, as far as the worker still has them. It is for lost answers. */
  readonly requestId?: string | undefined;
}

/** An attempt for a worker. */
export type Claim = ValueOf<typeof claim>;

/** How an attempt ended. */
export type Report = RouteInput<"run.complete">["runs"][number];

/** The result of a report. A refused report has no effect. */
export type ReportResult = RouteOutput<"run.complete">["runs"][number];

/** A worker in lists. */
export interface WorkerInfo {
  readonly id: string;
  readonly tenant: Tenant;
  /** `lost`: it sent nothing for the length of its lease. Lost workers are remembered for a while. */
  readonly state: "alive" | "lost";
  readonly tasks: readonly string[];
  readonly leaseMs: number;
  readonly registeredAtMs: number;
  readonly lastSeenAtMs: number;
  /** The number of its current runs. */
  readonly runningCount: number;
  /** Whether it waits for work. */
  readonly isWaiting: boolean;
}
