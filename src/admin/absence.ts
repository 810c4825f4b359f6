/** Works out why no scheduler answered, from the stored data. It only says that Kron is stopped if nothing suggests otherwise. */

import type { Absence } from "../contract/results/dashboard-views.ts";
import { parseProcess } from "../core/model/runs/run-details.ts";
import type { State } from "../core/state/state.ts";
import { isAppId } from "../core/state/worker-table.ts";
import { isAlive } from "../disk/lock.ts";
import { nodeDisk } from "../disk/node-disk.ts";
import { readPeersOfNode } from "../disk/peers-file.ts";
import { processName } from "../system/process/process-name.ts";
import { findRuntime } from "./presence.ts";

/** After a leader has shut down, any process that's still running takes over well within this time. */
const takeoverMs = 10_000;

/** Checks the lock and the other processes afresh, so `state` may have been read a while ago. */
export function findDirectoryAbsence(directory: string, state: State, nowMs: number): Absence {
  if (findRuntime(directory, state).state === "running") return { kind: "unknown" };
  return findAbsenceWithoutLeader(directory, state, nowMs);
}

/** For a directory that no scheduler has locked, such as one that the caller has. */
export function findAbsenceWithoutLeader(directory: string, state: State, nowMs: number): Absence {
  const peers = readPeersOfNode(directory, nodeDisk);
  if (peers.length > 0) return { kind: "node-down", peers };

  const hasSuccessor = possibleSuccessorsOf(state, nowMs).some((process) => {
    const app = process === state.process ? undefined : parseProcess(process);
    return app?.host === processName().host && isAlive(app.pid);
  });
  return { kind: hasSuccessor ? "no-leader" : "stopped" };
}

/**
 * A store can't tell whether the processes on other machines are alive, and a leader that has lost its lease may only have
 * lost the database. So Kron is only stopped if nobody has taken over after a clean shutdown.
 */
export function findStoreAbsence(state: State, nowMs: number): Absence {
  return { kind: state.isRunning || hasJustStopped(state, nowMs) ? "no-leader" : "stopped" };
}

function hasJustStopped({ restarts }: State, nowMs: number): boolean {
  return nowMs - restarts.stoppedAtMs < takeoverMs;
}

/** A leader that shuts down detaches its apps first, which leaves only the record of their starts. */
function possibleSuccessorsOf(state: State, nowMs: number): string[] {
  if (hasJustStopped(state, nowMs))
    return state.restarts.all.flatMap(({ kind, process }) => (kind === "application" ? process : []));
  const attached = state.isRunning ? [...state.workers.values()] : [];
  return attached.flatMap(({ id, isLost, process = "" }) => (isAppId(id) && !isLost ? process : []));
}
