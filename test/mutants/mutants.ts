import { access } from "./access.ts";
import { authentication } from "./authentication.ts";
import { calendar } from "./calendar.ts";
import { calls } from "./calls.ts";
import { childCalls } from "./child-calls.ts";
import { declaredTimers } from "./declared-timers.ts";
import { health } from "./health.ts";
import { historyReads } from "./history-reads.ts";
import type { Mutant } from "./mutant.ts";
import { payloadCopies } from "./payload-copies.ts";
import { payloadFiles } from "./payload-files.ts";
import { payloadReads } from "./payload-reads.ts";
import { pendingRuns } from "./pending-runs.ts";
import { raft } from "./raft.ts";
import { requestData } from "./request-data.ts";
import { reservations } from "./reservations.ts";
import { restarts } from "./restarts.ts";
import { retention } from "./retention.ts";
import { runs } from "./runs.ts";
import { signals } from "./signals.ts";
import { standby } from "./standby.ts";
import { stepLimits } from "./step-limits.ts";
import { stepReplay } from "./step-replay.ts";
import { supervisor } from "./supervisor.ts";
import { syncs } from "./syncs.ts";
import { tenants } from "./tenants.ts";
import { trees } from "./trees.ts";

export const mutants: readonly Mutant[] = [
  ...access,
  ...authentication,
  ...calendar,
  ...calls,
  ...childCalls,
  ...declaredTimers,
  ...payloadCopies,
  ...payloadFiles,
  ...payloadReads,
  ...historyReads,
  ...stepReplay,
  ...stepLimits,
  ...pendingRuns,
  ...raft,
  ...requestData,
  ...reservations,
  ...restarts,
  ...retention,
  ...runs,
  ...signals,
  ...standby,
  ...health,
  ...supervisor,
  ...syncs,
  ...tenants,
  ...trees,
];
