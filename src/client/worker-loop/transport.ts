/** What the worker loop needs from a server. `worker-transport.ts` provides it over HTTP. */

import type { RouteInput } from "../../contract/routes.ts";
import type {
  Claim,
  ClaimRequest,
  CursorRequest,
  CursorResponse,
  HeartbeatResponse,
  ProgressReport,
  Report,
  ReportResult,
  WorkerRegistration,
} from "../../contract/work-api.ts";
import type { ProcessName } from "../../core/model/runs/run-details.ts";

/** A request for work. The server infers the tenant from the token. */
export interface WorkRequest extends Omit<ClaimRequest, "tenant" | "signal" | "encodePayloads"> {
  readonly requestId: string;
}

/** What a worker sends when it registers. */
export interface WorkerRegistrationInfo extends Omit<WorkerRegistration, "tenant" | "process"> {
  readonly leaseMs: number;
  readonly process?: ProcessName | undefined;
}

/** The part of a registration that can change while the worker runs. */
export type TaskDeclarations = Pick<WorkerRegistrationInfo, "tasks" | "queues" | "tags" | "derives">;

/**
 * The transport to the server. Every call has a deadline, and rejects with a `KronError`. The caller retries, and
 * repeating a request ID has no further effect and returns the same response. A heartbeat, save, or report whose
 * content can't be delivered rejects with one of the `refusalCodes`.
 */
export interface WorkerTransport {
  register(worker: WorkerRegistrationInfo): Promise<void>;
  /**
   * `holds` lists the run IDs whose leases to renew. Any other runs that the server assigned never reached this worker.
   */
  heartbeat(
    workerId: string,
    progress: readonly ProgressReport[],
    holds: readonly string[],
  ): Promise<HeartbeatResponse>;
  /** Rejects with `KRON_CONFLICT` if this worker no longer holds the attempt. */
  saveCursor(request: CursorRequest): Promise<CursorResponse>;
  /** `signal` cancels the request, releasing any runs already claimed. */
  claim(request: WorkRequest, signal: AbortSignal): Promise<readonly Claim[]>;
  /** Settles when the session ends. It's never resent. */
  holdPrefetchSession(session: RouteInput<"worker.prefetch">, signal: AbortSignal): Promise<void>;
  report(workerId: string, reports: readonly Report[], requestId: string): Promise<readonly ReportResult[]>;
  close(): Promise<void>;
}
