import { decodeTenantScope, isInScope } from "../../core/model/ids.ts";
import { parseRunId, type Run } from "../../core/model/runs/run.ts";
import type { State } from "../../core/state/state.ts";
import { isAppId } from "../../core/state/worker-table.ts";
import { quote } from "../../primitives/describe.ts";
import { KronError } from "../../primitives/errors.ts";

interface AttemptInput {
  readonly runId: string;
  readonly fencingToken: number;
  readonly tenant?: string | undefined;
  readonly isWorker?: boolean | undefined;
}

/** Returns the run that a handler is calling from. Throws `KRON_RUN_NOT_FOUND` unless its attempt is still running. */
export function requireAttempt(state: State, { runId, fencingToken, tenant, isWorker }: AttemptInput): Run {
  const run = state.runs.get(parseRunId(runId) ?? 0);
  const isCurrent = run?.state === "running" && run.token === fencingToken && (!isWorker || isOnWorker(state, run));
  if (isCurrent && isInScope(state.items.tenantOf(run.itemIndex), decodeTenantScope(tenant))) return run;

  throw new KronError("KRON_RUN_NOT_FOUND", `Run ${quote(runId)} has no running attempt with that fencing token`, {
    hint: "Make the call before the job's handler returns",
  });
}

/** Run IDs and fencing tokens can be guessed, so they don't prove that a worker has the attempt. */
function isOnWorker({ workers }: State, run: Run): boolean {
  const worker = workers.get(run.worker);
  return worker !== undefined && !isAppId(worker.id);
}
