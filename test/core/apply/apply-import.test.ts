import assert from "node:assert/strict";
import { encodeDefinition } from "../../../src/core/model/items/definition-codec.ts";
import type { StoredDependency } from "../../../src/core/model/items/dependent.ts";
import {
  findInvalidState,
  type ImportedRun,
  type ImportedState,
} from "../../../src/core/model/items/imported-state.ts";
import { Kind, type LogRecord, previousItem } from "../../../src/core/model/record.ts";
import { findChildren, packOutcome, withChildren } from "../../../src/core/model/runs/children.ts";
import { EntryKind, encodeLedger } from "../../../src/core/model/runs/ledger.ts";
import { outcomeCode, Status } from "../../../src/core/model/runs/outcome.ts";
import { referencesOf, withRows } from "../../../src/core/model/runs/row-references.ts";
import { keyRunOf, type Run } from "../../../src/core/model/runs/run.ts";
import { RetryWindow } from "../../../src/core/state/items/item-table.ts";
import { pauseHistoryOf } from "../../../src/core/state/items/pause-history.ts";
import { encodeTrusted } from "../../../src/core/values/encoded-value.ts";
import { boom, definitionOf, onceOf, StateLab } from "../../support/state-lab.ts";
import { suite } from "../../support/suite.ts";

const test = suite("importing a timer's state");
const dueMs = 9_000;
const [active, completed] = [packOutcome(Status.ACTIVE, 0), packOutcome(Status.COMPLETED, 1)];
const succeeded = { status: Status.COMPLETED, numbers: { lastOutcome: outcomeCode("SUCCEEDED") } };

const waiting: ImportedRun = {
  ...{ id: 7, isManual: false, scheduledAtMs: dueMs, dueAtMs: dueMs, missedCount: 0, payload: null, state: "waiting" },
  ...{ attempt: 0, startedAtMs: 0, triedSinceMs: 0, progressAtMs: 0, retryAtMs: 0, interruptions: 0, failures: [] },
  ...{ process: "", waitedFor: 0, metadata: {}, isSnoozed: false },
};

function stateRecord(timer: number, state: Partial<ImportedState>): LogRecord {
  return [Kind.TIMER_STATE_IMPORTED, timer, encodeTrusted({ numbers: {}, ...state })];
}

/** Returns the new timer's index. */
function importItem(lab: StateLab, id: string, state: Partial<ImportedState>, definition = onceOf()): number {
  const { outcomes } = lab.entry(
    [Kind.TIMER_CREATED, id, encodeDefinition(definition), 0, dueMs, null],
    stateRecord(previousItem, state),
  );
  assert.equal(outcomes[1]?.kind, "item");
  return lab.state.items.indexOf(id) as number;
}

function importRun(lab: StateLab, id: string, run: Partial<ImportedRun>): Run {
  return lab.state.runs.ofItem(importItem(lab, id, { isIdle: true, runs: [{ ...waiting, ...run }] }))[0] as Run;
}

function parentOf(outcomes: number[]): Partial<ImportedRun> {
  const earlier = withChildren(
    [{ kind: EntryKind.SLEEP, name: "nap", value: null }],
    "earlier",
    { prefix: "earlier:", endedIn: waiting.id, outcomes: [], digest: 0 },
    1,
  );
  const ledger = encodeLedger({
    entries: withChildren(earlier, "call", { prefix: "call:", endedIn: 0, outcomes, digest: 0 }, 1),
  });
  const metadata = { ledger, waitKey: [EntryKind.CHILDREN, "call"], children: ["call", "call:", outcomes, 1] } as const;
  return { state: "retrying", retryAtMs: 2 ** 40, metadata: metadata as unknown as ImportedRun["metadata"] };
}

test("the source's numbers only ever raise the destination's", () => {
  const lab = new StateLab();
  lab.do([Kind.STATE_IMPORTED, 900, 50, [0, 8]]);
  lab.do([Kind.STATE_IMPORTED, 5, 5, [3]]);
  lab.state.retention = null;
  lab.do([Kind.STATE_IMPORTED, 5, 5, []]);
  assert.deepEqual([lab.state.recordCount, lab.state.tombstones.usedThroughMs, lab.state.retention], [902, 50, null]);

  for (const retention of [[0, 8], [3], [1, 1, 1]]) lab.do([Kind.STATE_IMPORTED, 0, 0, retention]);
  assert.deepEqual(lab.state.retention, [3, 8, 1]);
});

test("a run gets a new ID and token, and keeps its key and its failures", () => {
  const lab = new StateLab();
  lab.do([Kind.STATE_IMPORTED, 900, 0, []]);
  const failure = {
    attempt: 1,
    outcome: "FAILED",
    endedAtMs: 5,
    durationUs: 1,
    error: boom,
    worker: null,
    token: 0,
    termination: null,
  } as const;
  const run = importRun(lab, "a", {
    isManual: true,
    state: "retrying",
    attempt: 1,
    retryAtMs: 50_000,
    failures: [failure],
  });

  assert.ok(run.id > 900);
  assert.deepEqual([keyRunOf(run), run.token, run.failures?.list(), lab.nextAtMs("a")], [7, run.id, [failure], 0]);
  lab.rejected(stateRecord(run.item, {}), "KRON_CONFLICT");
});

test("a finished job stays in the state if it was edited, and a child only keeps a parent that can account for it", () => {
  const lab = new StateLab();
  const { evictable, items } = lab.state;
  const [plain, edited] = [importItem(lab, "a", succeeded), importItem(lab, "b", { ...succeeded, isEdited: true })];
  assert.deepEqual([evictable.isDisposable(plain), evictable.isDisposable(edited)], [true, false]);
  lab.rejected(stateRecord(items.reference(plain), {}), "KRON_CONFLICT");

  const states = [{}, { abandoned: 1 }, { rowCount: 1, lastRow: 1 }, succeeded] as const;
  const children = states.map((state, at) => importItem(lab, `child:${at}`, { ...state, parentId: "parent" }));
  assert.deepEqual(
    children.map((itemIndex) => items.children.has(itemIndex)),
    [false, true, true, false],
  );
});

test("a due time that was edited to one that has been used still leaves a valid timer, and gives a job a new key", () => {
  const lab = new StateLab();
  const retries = new RetryWindow().numbers();
  const state = { numbers: { lastScheduledAtMs: dueMs, rank: 3 }, failingSinceMs: 5, retries };
  const [job, timer] = [importItem(lab, "a", state), importItem(lab, "b", state, definitionOf())];

  const { items } = lab.state;
  assert.deepEqual([items.pendingKeyRun(job), items.pendingKeyRun(timer), items.failingSinceMs.get(timer)], [3, 0, 5]);
  assert.deepEqual([findInvalidState(state), findInvalidState({ ...state, retries: [1] })], [undefined, "retries"]);
});

test("a parent adopts its children, and wakes up if they finished before it arrived", () => {
  const lab = new StateLab();
  const { items } = lab.state;
  const child = importItem(lab, "call:1", { parentId: "parent" });
  const parent = importRun(lab, "parent", parentOf([completed, active]));
  assert.deepEqual([items.children.parentIdOf(child), parent.retryAtMs], ["parent", 2 ** 40]);
  assert.equal(findChildren(parent.metadata?.ledger, "earlier")?.endedIn, parent.id);

  const late = new StateLab();
  late.succeed(late.due(late.state.items.reference(importItem(late, "call:0", { parentId: "parent" })), dueMs, 0));
  const woken = importRun(late, "parent", parentOf([active]));
  assert.deepEqual(
    [findChildren(woken.metadata?.ledger, "call")?.outcomes, woken.retryAtMs],
    [[completed], late.state.atMs],
  );
});

test("a dependent is released if its dependencies finished before it arrived, and follows an earlier run's new ID", () => {
  const lab = new StateLab();
  const blockedBy = (...dependencies: StoredDependency[]) =>
    ({ dependencies: ["blocked", "completed", 0, dependencies] }) as const;
  lab.succeed(lab.due(lab.create("done", onceOf(), dueMs), dueMs, 0));
  const released = importItem(lab, "released", blockedBy(["done", Status.ACTIVE, 0], ["gone", Status.COMPLETED, 0]));
  assert.equal(lab.state.dependencies.get(released)?.phase, "released");

  const followed = importItem(lab, "followed", {
    runs: [{ ...waiting, scheduledAtMs: 1, payload: encodeTrusted(1) }],
  });
  const blocked = importItem(lab, "blocked", blockedBy(["followed", Status.ACTIVE, 0, waiting.id]));
  assert.equal(
    lab.state.dependencies.get(blocked)?.dependencies[0]?.earlierRun,
    lab.state.runs.ofItem(followed)[0]?.id,
  );
});

test("renumbering reaches every reference to a row", () => {
  const referrer = {
    ...parentOf([completed]).metadata,
    dependencies: ["released", "completed", 0, [["a", 3, 2]]],
  } as const;
  assert.deepEqual(referencesOf(withRows(referrer, (row) => row + 10)), [
    { id: "call:0", row: 11 },
    { id: "call:0", row: 11 },
    { id: "a", row: 12 },
  ]);
});

test("a timer's pauses are the exported ones, and not the import's own", () => {
  const lab = new StateLab();
  const pauses = [
    { action: "paused", atMs: 5, by: "ada" },
    { action: "resumed", atMs: 6 },
  ] as const;
  const { outcomes } = lab.entry(
    [Kind.TIMER_CREATED, "a", encodeDefinition(definitionOf()), 0, dueMs, null],
    [Kind.TIMER_PAUSED, previousItem],
    stateRecord(previousItem, { pauses }),
  );

  assert.equal(outcomes.at(-1)?.kind, "item");
  assert.deepEqual(pauseHistoryOf(lab.state.items, lab.itemIndex("a")), pauses);
  assert.equal(findInvalidState({ numbers: {}, pauses }), undefined);
  assert.equal(findInvalidState({ numbers: {}, pauses: [{ action: "napped", atMs: 5 }] }), "pauses");
});

test.run();
