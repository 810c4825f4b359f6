/** The wording for a missing scheduler that the CLI, the terminal UI, and the dashboard share. */

import { describePeers } from "../../core/health/describe.ts";
import type { Absence } from "../results/dashboard-views.ts";

export interface AbsenceText {
  /** For a status indicator. */
  readonly label: string;
  /** A headline without a period. */
  readonly title: string;
  readonly detail: string;
}

export function describeAbsence(absence: Absence): AbsenceText {
  if (absence.kind === "stopped")
    return { label: "Not running", title: "Kron isn't running", detail: "No timers or jobs will start until it does." };

  if (absence.kind === "node-down")
    return { label: "Node down", title: "This node is down", detail: describePeers(absence.peers) };

  const detail = "None can be reached from here, so the data may be stale, and changes can't be saved.";
  return { label: "No leader", title: "No leader", detail };
}
