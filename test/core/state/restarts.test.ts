import * as assert from "uvu/assert";
import { apply } from "../../../src/core/apply/apply.ts";
import { Kind, type LogRecord } from "../../../src/core/model/record.ts";
import type { State } from "../../../src/core/state/state.ts";
import { appIdPrefix } from "../../../src/core/state/worker-table.ts";
import {
  encodeAuxiliaryState,
  freezeAuxiliaryState,
  restoreAuxiliaryState,
} from "../../../src/snapshot/codec/auxiliary-codec.ts";
import type { SnapshotMeta } from "../../../src/snapshot/codec/meta.ts";
import { createState } from "../../support/state-lab.ts";
import { suite } from "../../support/suite.ts";

const test = suite("restart history");

function stateAfter(entries: readonly (readonly [atMs: number, record: LogRecord])[]): State {
  const state = createState();
  for (const entry of entries) apply(state, state.appliedIndex + 1, 0, entry);
  return state;
}

test("each start records when the previous runtime stopped or last wrote, and survives a snapshot", () => {
  const state = stateAfter([
    [1, [Kind.RUNTIME_STARTED, "a"]],
    [2, [Kind.RUNTIME_STOPPED]],
    [3, [Kind.CLOCK_STEPPED, 0]],
    [4, [Kind.RUNTIME_STARTED, "b", 0, "shop@web-1:7"]],
    [5, [Kind.CLOCK_STEPPED, 0]],
    [6, [Kind.RUNTIME_STARTED, "c"]],
    [7, [Kind.RUNTIME_STOPPED]],
  ]);
  assert.equal(state.restarts.all, [
    { kind: "after-stop", id: "a", atMs: 1, lastMs: 0, process: "" },
    { kind: "after-stop", id: "b", atMs: 4, lastMs: 2, process: "shop@web-1:7" },
    { kind: "after-crash", id: "c", atMs: 6, lastMs: 5, process: "" },
  ]);
  const restored = createState();
  restoreAuxiliaryState(
    restored,
    { workerCount: 0, requestCount: 0 } as SnapshotMeta,
    encodeAuxiliaryState(freezeAuxiliaryState(state)),
  );
  assert.equal([restored.restarts.all, restored.restarts.stoppedAtMs], [state.restarts.all, 7]);
});

test("an app that reattaches counts as a single start", () => {
  const attach: LogRecord = [Kind.WORKER_REGISTERED, `${appIdPrefix}web`, [], 1_000];
  const { restarts } = stateAfter([
    [1, attach],
    [2, attach],
    [3, [Kind.WORKER_LOST, 1]],
    [4, attach],
    [5, [Kind.WORKER_REGISTERED, "worker", [], 1_000]],
  ]);
  assert.equal(restarts.all, [{ kind: "application", id: `${appIdPrefix}web`, atMs: 1, lastMs: 0, process: "" }]);
  const named = stateAfter([[1, [Kind.WORKER_REGISTERED, `${appIdPrefix}web`, [], 1_000, [], "shop@web-1:7"]]]);
  assert.is(named.restarts.all[0]?.process, "shop@web-1:7");
});

test("retains the latest 100 starts", () => {
  const { restarts } = stateAfter(Array.from({ length: 101 }, (_, n) => [n + 1, [Kind.RUNTIME_STARTED, `r${n}`]]));
  assert.equal([restarts.all.length, restarts.all[0]?.id], [100, "r1"]);
});

test.run();
