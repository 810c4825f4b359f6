/** Stored data only says that Kron is stopped if no other process may be running it. */

import * as assert from "uvu/assert";
import { findDirectoryAbsence, findStoreAbsence } from "../../src/admin/absence.ts";
import { formatProcess } from "../../src/core/model/runs/run-details.ts";
import { State } from "../../src/core/state/state.ts";
import { appIdPrefix } from "../../src/core/state/worker-table.ts";
import { processName } from "../../src/system/process/process-name.ts";
import { freshDirectory } from "../support/runtimes.ts";
import { suite } from "../support/suite.ts";

const test = suite("why no scheduler answers");
const endedAtMs = 100_000;

/** The state that a leader leaves behind, with one other app if `process` is set. */
function stateAfter(ending: "stop" | "crash", process?: string): State {
  const state = new State();
  Object.assign(state, { runtimeId: "runtime", process: "shop@web-1:1", isRunning: ending === "crash" });
  state.restarts.stoppedAtMs = ending === "stop" ? endedAtMs : 0;
  if (process === undefined) return state;

  const id = `${appIdPrefix}other`;
  state.restarts.recordApplication(id, process, 1);
  if (ending === "crash")
    state.workers.register({ number: 1, id, tasks: [], process, leaseMs: 1, registeredAtMs: 1, seenAtMs: 1 });
  return state;
}

test("a store is only stopped once nobody has taken over after a clean shutdown", () => {
  const kindAfter = (ending: "stop" | "crash", ms: number) => findStoreAbsence(stateAfter(ending), endedAtMs + ms).kind;
  assert.equal(
    [kindAfter("stop", 1_000), kindAfter("stop", 60_000), kindAfter("crash", 3_600_000)],
    ["no-leader", "stopped", "no-leader"],
  );
});

test("a directory is stopped at once, unless another of its apps is alive", () => {
  const kindOf = (state: State) => findDirectoryAbsence(freshDirectory(), state, endedAtMs).kind;
  for (const ending of ["stop", "crash"] as const) {
    const apps = [undefined, "shop@elsewhere:1", formatProcess(processName())];
    assert.equal(
      apps.map((app) => kindOf(stateAfter(ending, app))),
      ["stopped", "stopped", "no-leader"],
    );
  }
});

test.run();
