/** Implements `kron.health()`, which has to respond even when other calls would wait for a leader. */

import type { Runtime } from "../attach/runtime.ts";
import type { Health } from "../core/health/health.ts";
import type { Clock } from "../ports.ts";
import { isKronError } from "../primitives/errors.ts";
import { lazily } from "../system/process/package-files.ts";
import { systemClock } from "../system/system.ts";
import { resolvesWithin } from "../system/waiting.ts";

/** Long enough to outlast either a Raft election or the checks themselves. */
const leaderTimeoutMs = 8_000;

const loadAssess = lazily(() => import("../core/health/assess.ts"));

/**
 * Asks the leader for its health. If the leader is another process and doesn't respond in time, reports that as the
 * issue.
 */
export async function callHealth(runtime: Runtime, tenant: string | undefined, clock: Clock): Promise<Health> {
  const askedAtMs = clock.nowMs();
  const response = runtime.execute("health", { tenant }, null).catch((error: unknown) => {
    if (isKronError(error, "KRON_UNREACHABLE") || isKronError(error, "KRON_NOT_LEADER")) return undefined;
    throw error;
  });

  const settled = response.catch(() => undefined);
  const hasResponded = (await resolvesWithin(systemClock(), settled, leaderTimeoutMs)) || runtime.hasEngine;
  const health = hasResponded ? await response : undefined;
  return health ?? (await loadAssess()).healthWithoutLeader(clock.nowMs(), runtime.disconnectedAtMs ?? askedAtMs);
}
