/** What a supervised app does on a store, in place of its supervisor's engine. See `supervisor/supervised-runs.ts`. */

import type { Runtime } from "../attach/runtime.ts";
import type { KronSettings } from "../config/kron-options.ts";
import { formatRunId } from "../core/model/runs/run.ts";
import { isOneShot } from "../core/plan/recurrence.ts";
import { TargetGuard } from "../runners/target-guard.ts";
import { offerRuns, tellSupervisor } from "../supervisor/supervised-runs.ts";

/** More than a supervisor names, and few enough that the channel never fills up. */
const maxNotes = 50;

/** Call before the first timer is stored, so that the supervisor can name what a failed release has changed. */
export function reportDeclarations(runtime: Runtime, { notify }: KronSettings): void {
  if (notify.rules !== undefined)
    tellSupervisor({ kind: "channels", digests: new TargetGuard([], notify.rules).digests });

  const counts = { created: 0, updated: 0 };
  const schedule = runtime.schedule.bind(runtime);
  runtime.schedule = async (registration, ...rest) => {
    const result = await schedule(registration, ...rest);
    const { action } = result;
    const isDeclaration = registration.isDeclared || !isOneShot(registration.definition);
    if (isDeclaration && (action === "created" || action === "updated") && counts[action]++ < maxNotes)
      tellSupervisor({ kind: "scheduled", id: registration.id, action });
    return result;
  };
}

/** Reports that the app is ready, and lets the supervisor drain it. */
export function reportReady(runtime: Runtime, shutdown: () => Promise<void>): void {
  offerRuns({
    finish: () => runtime.drain().catch(() => undefined),
    close: () => {
      for (const { spec } of runtime.executing.slice(0, maxNotes))
        tellSupervisor({ kind: "interrupted", timerId: spec.timerId, runId: formatRunId(spec.runNumber) });
      return shutdown().catch(() => undefined);
    },
  });
}
