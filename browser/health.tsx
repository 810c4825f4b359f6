/** Polls the `health` operation once for the whole page. The header's badge and every screen share the result. */

import { createContext } from "preact";
import { useContext } from "preact/hooks";
import { assumesLeader, type QueueStatus } from "../src/contract/text/queue-text.ts";
import type { Health, HealthIssue } from "../src/core/health/health.ts";
import type { IconName } from "./components.tsx";
import { type ApiError, callApi } from "./connection.ts";
import { absenceOf, predatesConnection, useLive, usePageState } from "./live.ts";
import { currentRoute } from "./route.ts";

/** A health report older than this is stale. */
const maxHealthAgeMs = 30_000;

/** The latest health report. */
export interface HealthState {
  /** Undefined until the first response. */
  readonly health?: Health | undefined;
  /** True if the connection, the leader, or Kron itself has gone since, or `health` is older than `maxHealthAgeMs`. */
  readonly isStale: boolean;
  /** Set if the latest request failed. */
  readonly apiError?: ApiError | undefined;
}

/** Provided by the page, from `useHealthPoll`. */
export const HealthContext = createContext<HealthState>({ isStale: false });

/** Polls for the current tenant's health once `canFetch` is true. */
export function useHealthPoll(canFetch: boolean): HealthState {
  const { times, pulse, isOffline } = usePageState();
  const key = currentRoute().query.get("tenant") ?? "";
  const live = useLive(canFetch ? key : undefined, async () => {
    const health = await callApi("health", {});
    return {
      health,
      isComplete: absenceOf(pulse) !== undefined || health.checks.every(({ status }) => status !== "pending"),
    };
  });

  // A report from during an outage would go on announcing it.
  const isOver = absenceOf(pulse) === undefined && predatesConnection(live);
  const health = live.key === key && !isOver ? live.value?.health : undefined;
  const isOld = health !== undefined && times.nowMs - health.asOfMs > maxHealthAgeMs;
  const predatesLostLeader = pulse.lacksLeader && health !== undefined && assumesLeader(health);
  return {
    health,
    isStale: isOffline || isOld || predatesLostLeader || (health !== undefined && predatesConnection(live)),
    apiError: live.error?.key === key ? live.error.apiError : undefined,
  };
}

/** Returns the latest health report, even if it's stale. */
export function useHealth(): HealthState {
  return useContext(HealthContext);
}

/** Returns the latest health report, or undefined if there's none or it's stale. */
export function useFreshHealth(): Health | undefined {
  const { health, isStale } = useHealth();
  return isStale ? undefined : health;
}

/** Returns the icon for an issue. Critical issues are red, and warnings are amber. */
export function issueIcon({ check, kind, severity }: Pick<HealthIssue, "check" | "kind" | "severity">): IconName {
  if (severity === "critical") return check === "dead-jobs" ? "failed" : "critical";
  if (check === "pauses") return "held";
  if (kind === "missed") return "missed";
  return kind === "late" ? "waiting" : "warning";
}

/** Returns the icon for a queue's status. */
export function statusIcon({ isPaused, severity, issue }: QueueStatus): IconName {
  if (issue !== undefined) return issueIcon(issue);
  return isPaused ? "held" : (severity ?? "none");
}
