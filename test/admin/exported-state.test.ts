/** Fails when the state gains a part that's neither exported nor left out on purpose. */

import assert from "node:assert/strict";
import { exportedColumnsOf } from "../../src/core/state/items/exported-columns.ts";
import { State } from "../../src/core/state/state.ts";
import { suite } from "../support/suite.ts";

const test = suite("what an export has of the state");
const state = new State();

interface Parts {
  /** Written by `src/admin/export`, or rebuilt by the import from what that writes. */
  readonly exported: string;
  /** By the reason, which docs/reference/file-formats.md has to give if users could notice. */
  readonly leftOut: Readonly<Record<string, string>>;
}

function assertAccountedFor(table: object, { exported, leftOut }: Parts): void {
  const listed = [exported, ...Object.values(leftOut)].join(" ").trim().split(/\s+/);
  assert.deepEqual(Object.keys(table).sort(), listed.sort());
}

test("the state", () => {
  assertAccountedFor(state, {
    exported: `definitions items runs dependencies pauses queues tokens retention syncMarks evictable tombstones
      tenantTasks recordCount historyCount`,
    leftOut: {
      "It isn't replicated": "limits payloadFiles changes historySink successCounts isLeftOver",
      "It describes the log": "format appliedIndex appliedTerm atMs",
      "It describes the source's processes": `workers requests sessions restarts lostNodes runningCount leasedCount
        runtimeId isRunning isUnsynced process`,
      "It describes the source's files": "staleness",
      "It describes the source's clock": "clockHistory untrustedClock clockCorrections",
      "Notifications and health start over": "alerts tallies",
      "Rates' windows start over": "queueStarts",
    },
  });
});

test("the items", () => {
  const columns = exportedColumnsOf(state.items).map(([name]) => name);
  assertAccountedFor(state.items, {
    exported: `${columns.join(" ")} definition revision status anchorMs nextAtMs liveRuns runningRuns waitingRuns
      historyCount lastRow ids payloads lastErrors lastErrorBytes failingSinceMs traceparents runCounts requestedAtMs
      reopenLedgers reopenLedgerBytes tags pauseHistories recordedChanges groups children`,
    leftOut: {},
  });
});

test("the queues", () => {
  assertAccountedFor(state.queues, {
    exported: "pauses overrides groupOverrides groupPauses taskPauses",
    leftOut: {
      "The code declares them again": "declarations declaredBy derivingTasks",
      "Rates' windows start over": "groupStarts",
    },
  });
});

test("the tombstones", () => {
  assertAccountedFor(state.tombstones, {
    exported: "counts timerJobCounts reservationCounts usedThroughMs",
    leftOut: {
      "It isn't replicated": "failedRevision observer removedFailureCount",
      "Notifications and health start over": "droppedDead",
    },
  });
});

test.run();
