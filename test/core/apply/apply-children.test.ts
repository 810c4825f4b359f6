import assert from "node:assert/strict";
import { isUnwantedChild } from "../../../src/core/apply/steps/apply-children.ts";
import { encodeDefinition } from "../../../src/core/model/items/definition-codec.ts";
import {
  atomicBatch,
  CancelMode,
  JobIntent,
  Kind,
  keepDueTime,
  type LogRecord,
} from "../../../src/core/model/record.ts";
import { timerUpdatedWith } from "../../../src/core/model/record-builders.ts";
import {
  acceptAnyList,
  type Children,
  childOutcomesOf,
  childPrefixOf,
  findChildren,
  isSameList,
  summarizeCalls,
} from "../../../src/core/model/runs/children.ts";
import { toImportRecords } from "../../../src/core/model/runs/exported-run.ts";
import {
  decodeLedger,
  EntryKind,
  encodeLedger,
  hasRoomForWait,
  type LedgerEntry,
  maxStepBytes,
  maxStepCount,
} from "../../../src/core/model/runs/ledger.ts";
import type { LoggedError } from "../../../src/core/model/runs/logged-error.ts";
import { Status } from "../../../src/core/model/runs/outcome.ts";
import { formatLedger } from "../../../src/core/model/runs/parse-ledger.ts";
import { type Restart, RestartMode } from "../../../src/core/model/runs/restart.ts";
import type { Run } from "../../../src/core/model/runs/run.ts";
import { jobPlanOf } from "../../../src/core/plan/change-plans.ts";
import type { PlanContext } from "../../../src/core/plan/item-request.ts";
import { digest } from "../../../src/core/state/digest.ts";
import { State } from "../../../src/core/state/state.ts";
import { type EncodedValue, encodeTrusted } from "../../../src/core/values/encoded-value.ts";
import { viewLedger } from "../../../src/core/views/step-views.ts";
import { writeCheckpoint } from "../../../src/snapshot/checkpoint.ts";
import { loadSnapshot, readMeta } from "../../../src/snapshot/load.ts";
import { systemClock } from "../../../src/system/system.ts";
import { MemorySnapshots } from "../../support/memory-snapshots.ts";
import { boom, definitionOf, onceOf, StateLab } from "../../support/state-lab.ts";
import { suite } from "../../support/suite.ts";

const test = suite("apply children");

const { STEP, CHILDREN, SEEN } = EntryKind;
const { ACTIVE, COMPLETED, DEAD, CANCELLED, DISMISSED } = Status;
const never = 9_000_000;
const listDigest = 77;
const keep: Restart = { mode: RestartMode.KEEP };
const seen: LedgerEntry = { kind: SEEN, name: "pages", value: null };
const once = encodeDefinition(onceOf());

const failedIn = (failedStep: string, code: string, details = {}): LoggedError => [
  "KronError",
  "no",
  null,
  code,
  { failedStep, ...details },
];
const childFailed = failedIn("pages", "KRON_DEPENDENCY_FAILED");
const listChangedIn = (call: string) => failedIn(call, "KRON_OPTION_INVALID", { isChangedList: true });
const listChanged = listChangedIn("pages");

/** Each job's call is named "pages", and its children are `<ID>:0` and so on. */
class TreeLab extends StateLab {
  /** Starts a job, and creates it first if it's new. */
  start(id: string): Run {
    if (this.state.items.indexOf(id) === undefined) this.create(id, onceOf(), 9_000);
    const [run] = this.state.runs.ofItem(this.itemIndex(id));
    return run ? this.resume(run) : this.due(this.reference(id), this.nextAtMs(id), 0);
  }

  resume(run: Run): Run {
    return this.run([Kind.RUN_STARTED, run.id, run.attempt + 1]);
  }

  invoked(run: Run, count: number, name = "pages", prefix = `${this.state.items.idOf(run.itemIndex)}:`): LogRecord {
    return [Kind.RUN_INVOKED, run.id, run.token, name, prefix, count, listDigest];
  }

  /** Creates the children in one batch with their record, and returns what became of that. */
  invoke(run: Run, count: number, name = "pages", prefix = `${this.state.items.idOf(run.itemIndex)}:`): string {
    const jobs = Array.from(
      { length: count },
      (_, index): LogRecord => [Kind.TIMER_CREATED, prefix + index, once, 0, 9_000, null],
    );
    const header: LogRecord = [Kind.REQUEST_RECORDED, atomicBatch, count + 1];
    const outcome = this.entry(header, ...jobs, this.invoked(run, count, name, prefix)).outcomes.at(-1);
    return outcome?.kind === "rejected" ? outcome.code : "accepted";
  }

  wait(run: Run): Run {
    return this.run([Kind.RUN_SNOOZED, run.id, run.token, never, [CHILDREN, "pages"]]);
  }

  /** Starts a job, which then waits for new children. */
  parent(id: string, count: number): Run {
    const run = this.start(id);
    assert.equal(this.invoke(run, count), "accepted");
    return this.wait(run);
  }

  kill(run: Run, error = boom): void {
    this.run([Kind.RUN_FAILED, run.id, run.token, 5, 0, 0, error]);
  }

  save(run: Run, ...entries: LedgerEntry[]): LogRecord {
    return [Kind.RUN_LEDGER_SAVED, run.id, run.token, encodeLedger({ entries })];
  }

  cancel(id: string, mode: CancelMode = CancelMode.LET_FINISH): void {
    this.do([Kind.TIMER_CANCELLED, this.reference(id), mode]);
  }

  evict(id: string): void {
    this.do([Kind.TIMERS_EVICTED, [this.reference(id)]]);
  }

  planRetry(id: string, restart?: Restart): LogRecord {
    const context = { state: this.state, nowMs: this.atMs } as PlanContext;
    return jobPlanOf("retry", false, "ada", restart)(context, this.itemIndex(id))[0] as LogRecord;
  }

  retry(id: string, restart?: Restart): Run {
    return this.run(this.planRetry(id, restart));
  }

  parentIdOf(id: string): string | undefined {
    return this.state.items.children.parentIdOf(this.itemIndex(id));
  }

  abandoned(): Record<string, CancelMode> {
    const { items } = this.state;
    return Object.fromEntries(Array.from(items.children.abandoned, ([index, mode]) => [items.idOf(index), mode]));
  }
}

/** Returns a lab in which "a" has died of its only child's failure. */
function deadTree(...saved: LedgerEntry[]): TreeLab {
  const lab = new TreeLab();
  const run = lab.parent("a", 1);
  lab.kill(lab.start("a:0"));
  lab.do(lab.save(lab.resume(run), ...saved));
  lab.kill(run, childFailed);
  return lab;
}

const statusesOf = ({ metadata }: Run) => childOutcomesOf(metadata?.ledger).map(({ status }) => status);
const callOf = ({ metadata }: Run) => findChildren(metadata?.ledger, "pages") as Children;
const viewOf = ({ metadata }: Run) => viewLedger({ ledger: metadata?.ledger, ...metadata });
const needsRestart = { details: { needs: "restart", from: "pages" } };

test("the last child's record stores the outcomes and wakes the parent", () => {
  const lab = new TreeLab();
  const run = lab.parent("a", 3);
  lab.succeed(lab.start("a:2"));
  lab.kill(lab.start("a:0"));

  const children = { prefix: "a:", count: 3, finishedCount: 2, failedCount: 1 };
  assert.deepEqual(viewOf(run), {
    timeline: [{ kind: "children", name: "pages", atMs: 10_000, children }],
    restartPoints: ["pages"],
    waitingFor: { kind: "children", name: "pages" },
  });
  assert.equal(run.retryAtMs, never);
  assert.ok(childOutcomesOf(run.metadata?.ledger, run.metadata?.children).some(({ row }) => row === 1));

  lab.atMs = 12_000;
  const applied = lab.entry([Kind.TIMER_CANCELLED, lab.reference("a:1")]);
  assert.deepEqual([run.retryAtMs, applied.runs.includes(run), viewOf(run).waitingFor], [12_000, true, undefined]);
  assert.deepEqual(childOutcomesOf(run.metadata?.ledger), [
    { status: DEAD, row: 2 },
    { status: CANCELLED, row: 3 },
    { status: COMPLETED, row: 1 },
  ]);
  assert.deepEqual([callOf(run).endedIn, lab.history("a:2")[0]?.detail], [run.id, { parentId: "a" }]);
  assert.deepEqual([childOutcomesOf(undefined), childOutcomesOf(encodeLedger({}))], [[], []]);
});

test("a wake-up isn't lost if the children finish before the parent waits", () => {
  for (const count of [0, 1]) {
    const lab = new TreeLab();
    const run = lab.start("a");
    lab.invoke(run, count);
    if (count > 0) lab.succeed(lab.start("a:0"));
    assert.equal(lab.wait(run).retryAtMs, lab.atMs);
  }
});

test("a wake-up moves with a clock that turns out to be wrong", () => {
  const lab = new TreeLab();
  const run = lab.parent("a", 1);
  lab.do([Kind.CLOCK_DISTRUSTED, 0, 20_000]);
  lab.succeed(lab.start("a:0"));
  assert.ok(lab.state.untrustedClock?.runs.has(run.id));
});

test("a promoted parent waits again, and keeps its place if it's still due", () => {
  const lab = new TreeLab();
  const run = lab.parent("a", 1);
  lab.do([Kind.TIMER_PROMOTED, lab.reference("a")]);
  assert.equal(lab.wait(lab.resume(run)).retryAtMs, never);
  assert.equal(decodeLedger(run.metadata?.ledger).entries.length, 1);

  lab.do([Kind.TIMER_PROMOTED, lab.reference("a")]);
  lab.atMs = 12_000;
  lab.succeed(lab.start("a:0"));
  assert.equal(run.retryAtMs, 10_000);
});

test("a stale, repeated, or malformed call creates no children", () => {
  const lab = new TreeLab();
  const run = lab.start("a");
  assert.equal(lab.invoke({ ...run, token: run.token + 1 }, 1), "KRON_CONFLICT");
  assert.equal(lab.invoke({ ...run, id: 999 }, 1), "KRON_CONFLICT");
  assert.equal(lab.invoke(run, 1, "\n"), "KRON_PAYLOAD_INVALID");
  assert.equal(lab.invoke(run, 1, "pages", "a"), "KRON_PAYLOAD_INVALID");
  lab.rejected(lab.invoked(run, 10_001), "KRON_PAYLOAD_INVALID");
  assert.equal(lab.state.items.size, 1);

  lab.invoke(run, 1);
  assert.equal(lab.invoke(run, 1, "pages", "again:"), "KRON_CONFLICT");
  lab.rejected(lab.invoked(run, 1), "KRON_CONFLICT");
  lab.kill(lab.start("a:0"));
  lab.rejected(lab.invoked(run, 1), "KRON_CONFLICT");

  lab.cancel("a");
  assert.equal(lab.invoke(run, 1, "later", "later:"), "KRON_CONFLICT");
  assert.equal(lab.state.items.size, 2);
});

test("a call needs room in the ledger, and keeps it while it waits", () => {
  const bulk = (bytes: number): LedgerEntry => ({
    kind: STEP,
    name: `s${bytes}`,
    value: encodeTrusted([Buffer.alloc(bytes), 0]),
  });
  const lab = new TreeLab();
  const run = lab.start("a");
  lab.do(lab.save(run, bulk(maxStepBytes - 2_000)));
  assert.equal(lab.invoke(run, 300), "KRON_LIMIT_REACHED");
  assert.equal(lab.invoke(run, 100), "accepted");
  lab.rejected(lab.save(run, bulk(1_200)), "KRON_LIMIT_REACHED");

  const other = lab.start("b");
  lab.do(
    lab.save(
      other,
      ...Array.from({ length: maxStepCount - 1 }, (_, at): LedgerEntry => ({ kind: STEP, name: `${at}`, value: null })),
    ),
  );
  assert.equal(lab.invoke(other, 0), "accepted");
  assert.ok(hasRoomForWait(other.metadata?.ledger, { kind: CHILDREN, name: "pages" }, lab.state.format));
  assert.equal(lab.invoke(other, 0, "more", "more:"), "KRON_LIMIT_REACHED");
});

test("a call counts as one step once its handler has carried on, and as two in format 7", () => {
  for (const format of [7, 8]) {
    const lab = new TreeLab();
    lab.state.format = format;
    const run = lab.start("a");
    lab.do(
      lab.save(
        run,
        ...Array.from(
          { length: maxStepCount - 2 },
          (_, at): LedgerEntry => ({ kind: STEP, name: `${at}`, value: null }),
        ),
      ),
    );
    lab.invoke(run, 0);
    lab.do(lab.save(run, seen));

    assert.equal(hasRoomForWait(run.metadata?.ledger, { kind: EntryKind.SLEEP, name: "rest" }, format), format === 8);
    assert.equal(lab.invoke(run, 0, "more", "more:"), format === 8 ? "accepted" : "KRON_LIMIT_REACHED");
  }
});

test("a call keeps a run that was only replaced, and a timer's payload", () => {
  const lab = new TreeLab();
  const replaced = lab.start("a");
  lab.do([Kind.TIMER_UPDATED, lab.reference("a"), once, 0, 11_000, null, JobIntent.COALESCE]);
  lab.invoke(replaced, 1);
  assert.equal(replaced.cancellation, undefined);

  const run = lab.due(lab.create("nightly", definitionOf(), 9_000, "old"), 9_000, 20_000);
  lab.invoke(run, 1);
  assert.deepEqual(
    [run.payload, lab.parentIdOf("nightly:0")],
    [new Uint8Array(encodeTrusted("old")), "nightly@19700101T000009.000Z"],
  );
});

test("a child's retry counts while its parent waits, but a success is final", () => {
  const lab = new TreeLab();
  const run = lab.parent("a", 3);
  lab.kill(lab.start("a:0"));
  lab.succeed(lab.start("a:1"));
  lab.retry("a:0");
  lab.kill(lab.run([Kind.RUN_TRIGGERED, lab.reference("a:1"), 1, null]));
  lab.succeed(lab.start("a:2"));
  assert.equal(run.retryAtMs, never);

  lab.succeed(lab.start("a:0"));
  lab.do(lab.save(lab.resume(run), seen));
  assert.deepEqual(statusesOf(run), [COMPLETED, COMPLETED, COMPLETED]);
});

test("a run that ends, restarts, or makes another call abandons its unfinished children", () => {
  const endings: Record<string, (lab: TreeLab, run: Run) => unknown> = {
    cancel: (lab) => lab.cancel("a"),
    expire: (lab, run) => lab.do([Kind.RUN_EXPIRED, run.id]),
    succeed: (lab, run) => lab.succeed(lab.resume(run)),
    restart: (lab, run) => lab.do([Kind.RUN_RETRY_ADVANCED, run.id, 10_000, [RestartMode.FROM, "pages"]]),
    call: (lab, run) => lab.invoke(lab.resume(run), 0, "other", "other:"),
  };
  for (const [name, end] of Object.entries(endings)) {
    const lab = new TreeLab();
    const run = lab.parent("a", 2);
    lab.succeed(lab.start("a:0"));
    end(lab, run);
    assert.deepEqual([lab.abandoned(), [...lab.state.runs.parents()]], [{ "a:1": CancelMode.LET_FINISH }, []], name);
  }
});

test("an abort moves down the tree, and a child is abandoned until it has finished", () => {
  const lab = new TreeLab();
  lab.parent("a", 1);
  const child = lab.start("a:0");
  lab.invoke(child, 1);
  lab.cancel("a", CancelMode.ABORT);
  lab.cancel("a:0", CancelMode.ABORT);
  assert.deepEqual(lab.abandoned(), { "a:0": CancelMode.ABORT });

  lab.wait(child);
  assert.deepEqual(lab.abandoned(), { "a:0:0": CancelMode.ABORT });
});

test("a job that takes a child's ID is an ordinary job", () => {
  const recurring = encodeDefinition(definitionOf());
  const takeovers: Record<string, (lab: TreeLab) => unknown> = {
    "after a cancellation": (lab) => {
      lab.cancel("a:0");
      lab.create("a:0", onceOf(), 9_000);
    },
    "while it's stopping": (lab) => {
      const run = lab.start("a:0");
      lab.cancel("a:0");
      lab.create("a:0", onceOf(), 9_500);
      lab.kill(run);
    },
    "after a removal": (lab) => {
      lab.cancel("a:0");
      lab.do([Kind.TIMER_REMOVED, "a:0"]);
      lab.create("a:0", onceOf(), 9_000);
    },
    "as a new request": (lab) => {
      lab.cancel("a:0");
      lab.do([Kind.TIMER_UPDATED, lab.reference("a:0"), once, 0, 9_500, null, JobIntent.COALESCE]);
    },
    "as a timer": (lab) => lab.do([Kind.TIMER_UPDATED, lab.reference("a:0"), recurring, 0, 9_500, null]),
  };
  for (const [name, takeOver] of Object.entries(takeovers)) {
    const lab = new TreeLab();
    const run = lab.parent("a", 2);
    takeOver(lab);
    lab.succeed(lab.start("a:0"));
    lab.succeed(lab.start("a:1"));
    assert.deepEqual([lab.parentIdOf("a:0"), statusesOf(run)], [undefined, [CANCELLED, COMPLETED]], name);
  }
});

test("a call doesn't adopt a timer, another's child, or a job beyond its count", () => {
  const lab = new TreeLab();
  lab.create("a:2", onceOf(), 9_000);
  const first = lab.parent("a", 1);
  lab.cancel("a");
  lab.create("a:1", definitionOf(), 9_000);

  lab.do(lab.invoked(lab.start("b"), 2, "pages", "a:"));
  assert.deepEqual(
    ["a:0", "a:1", "a:2"].map((id) => lab.parentIdOf(id)),
    ["a", undefined, undefined],
  );
  assert.deepEqual(statusesOf(first), [ACTIVE]);
});

test("a retried parent sees what has become of its children, even evicted ones", () => {
  const lab = new TreeLab();
  const first = lab.parent("a", 5);
  for (let index = 0; index < 5; index++) lab.kill(lab.start(`a:${index}`));
  lab.kill(lab.resume(first));

  lab.succeed(lab.resume(lab.retry("a:0")));
  lab.do([Kind.TIMER_DISMISSED, lab.reference("a:1"), ""]);
  lab.evict("a:1");
  for (const id of ["a:2", "a:3"]) lab.do([Kind.TIMER_REMOVED, id]);
  lab.succeed(lab.start("a:3"));
  lab.evict("a:3");

  const run = lab.resume(lab.retry("a"));
  lab.entry(lab.planRetry("a:4"), lab.invoked(run, 5));
  lab.succeed(lab.start("a:4"));
  assert.deepEqual(statusesOf(run), [COMPLETED, DISMISSED, DEAD, DEAD, COMPLETED]);
});

test("a child's retry needs keepProgress once its parent may have acted on the failure", () => {
  const woken = new TreeLab();
  woken.parent("a", 1);
  woken.kill(woken.start("a:0"));
  const evicted = deadTree();
  evicted.evict("a");
  const restarted = deadTree();
  restarted.retry("a", { mode: RestartMode.FROM, step: "pages" });

  for (const lab of [woken, evicted, restarted, deadTree(seen)]) {
    const refusal = { code: "KRON_TIMER_STATE", details: { needs: "keepProgress", parentId: "a" } };
    assert.throws(() => lab.planRetry("a:0"), refusal);
    lab.rejected([Kind.RUN_REOPENED, lab.reference("a:0"), null], "KRON_TIMER_STATE");
    lab.retry("a:0", keep);
  }
});

test("a timer's job can retry its children, but nobody else can while it's dead", () => {
  const lab = new TreeLab();
  const timer = lab.create("acme␟nightly", definitionOf(), 9_000);
  const first = lab.due(timer, 9_000, 20_000);
  lab.invoke(first, 1);
  lab.kill(lab.start("acme␟nightly:0"));
  lab.kill(first, listChanged);
  const isUnwanted = () => isUnwantedChild(lab.state, lab.itemIndex("acme␟nightly:0"));
  assert.equal(isUnwanted(), true);

  const { ledger = null } = { ...first.metadata };
  const run = lab.run([Kind.RUN_REOPENED, timer, null, "", 9_000, 0, ledger, [RestartMode.KEEP_ANY_LIST]]);
  assert.deepEqual([isUnwanted(), isSameList(callOf(run), 1, 5)], [false, true]);
});

test("a parent's plain retry is refused if it would die the same way", () => {
  const dismissed = deadTree();
  dismissed.do([Kind.TIMER_DISMISSED, dismissed.reference("a:0"), ""]);
  const removed = deadTree();
  removed.do([Kind.TIMER_REMOVED, "a:0"]);
  // Its child's result was too large.
  const completed = new TreeLab();
  const run = completed.parent("a", 1);
  completed.succeed(completed.start("a:0"));
  completed.kill(completed.resume(run), childFailed);

  for (const lab of [deadTree(seen), dismissed, removed, completed]) {
    assert.throws(() => lab.planRetry("a"), needsRestart);
    assert.deepEqual(statusesOf(lab.retry("a", { mode: RestartMode.FROM, step: "pages" })), []);
  }

  const evicted = deadTree();
  evicted.evict("a:0");
  const repaired = deadTree();
  repaired.succeed(repaired.resume(repaired.retry("a:0")));
  const diedAgain = deadTree();
  diedAgain.kill(diedAgain.resume(diedAgain.retry("a:0")));
  for (const lab of [deadTree(), evicted, repaired, diedAgain]) lab.retry("a");
});

test("a parent's retry is only worth it if the failure at the bottom of its tree can be retried", () => {
  const grow = (...saved: LedgerEntry[]): TreeLab => {
    const lab = new TreeLab();
    const root = lab.parent("a", 1);
    const child = lab.parent("a:0", 1);
    lab.kill(lab.start("a:0:0"));
    lab.do(lab.save(lab.resume(child), ...saved));
    lab.kill(child, childFailed);
    lab.kill(lab.resume(root), childFailed);
    return lab;
  };

  const lab = grow();
  lab.planRetry("a");
  lab.do([Kind.TIMER_DISMISSED, lab.reference("a:0:0"), ""]);
  assert.throws(() => lab.planRetry("a"), needsRestart);
  assert.throws(() => grow(seen).planRetry("a"), needsRestart);
});

test("a restart abandons the retried children of the calls that it forgets, except in format 7", () => {
  const abandonedBy = (restart: Restart, format = 8) => {
    const lab = new TreeLab();
    lab.state.format = format;
    const run = lab.parent("a", 3);
    lab.succeed(lab.start("a:0"));
    for (const id of ["a:1", "a:2"]) lab.kill(lab.start(id));
    lab.kill(lab.resume(run), failedIn("later", "E_LATER"));

    lab.retry("a:2");
    lab.retry("a", restart);
    return lab.abandoned();
  };

  assert.deepEqual(abandonedBy({ mode: RestartMode.FROM, step: "pages" }), { "a:2": CancelMode.LET_FINISH });
  assert.deepEqual(abandonedBy({ mode: RestartMode.START_OVER }), { "a:2": CancelMode.LET_FINISH });
  assert.deepEqual(abandonedBy({ mode: RestartMode.FROM, step: "later" }), {});
  assert.deepEqual(abandonedBy({ mode: RestartMode.START_OVER }, 7), {});
});

test("a restart forgets a call with its mark, and whatever came after an earlier step", () => {
  const step = (name: string, count: number): LedgerEntry => ({
    kind: STEP,
    name,
    value: encodeTrusted([null, count]),
  });
  const kindsAfter = (from: string) => {
    const lab = new TreeLab();
    const run = lab.start("a");
    lab.do(lab.save(run, step("before", 0)));
    lab.invoke(run, 1);
    lab.cancel("a");
    lab.do(lab.save(run, seen, step("after", 2)));
    lab.kill(run);

    const { entries } = decodeLedger(lab.retry("a", { mode: RestartMode.FROM, step: from }).metadata?.ledger);
    return entries.map(({ kind }) => kind).filter((kind) => kind === CHILDREN || kind === SEEN);
  };
  assert.deepEqual(["before", "pages", "after"].map(kindsAfter), [[], [], [CHILDREN, SEEN]]);
});

test("keepProgress only accepts a changed list if that's what the job died of", () => {
  const acceptsAfter = (error: LoggedError, restart?: Restart) => {
    const lab = new TreeLab();
    const run = lab.start("a");
    lab.invoke(run, 0);
    lab.do(lab.save(run, seen));
    lab.kill(run, error);

    const call = callOf(lab.retry("a", restart));
    return [isSameList(call, 0, listDigest), isSameList(call, 0, 5), isSameList(call, 1, listDigest)];
  };
  assert.deepEqual(acceptsAfter(listChanged, keep), [true, true, false]);
  assert.deepEqual(acceptsAfter(listChanged), [true, false, false]);
  assert.deepEqual(acceptsAfter(childFailed, keep), [true, false, false]);
  assert.deepEqual(acceptsAfter(listChangedIn("other"), keep), [true, false, false]);
  assert.deepEqual(acceptsAfter(failedIn("pages", "KRON_OPTION_INVALID"), keep), [true, false, false]);
});

test("an edit can accept a changed list while the parent waits", () => {
  const lab = new TreeLab();
  const edit = (id: string) =>
    lab.do(
      timerUpdatedWith(
        [Kind.TIMER_UPDATED, lab.reference(id), once, 0, keepDueTime, encodeTrusted("new")],
        {},
        { mode: RestartMode.KEEP_ANY_LIST },
      ),
    );
  const run = lab.parent("a", 1);
  edit("a");
  edit("a:0");
  lab.succeed(lab.start("a:0"));
  assert.ok(isSameList(callOf(run), 1, 5));

  const cursor = encodeTrusted(1);
  assert.equal(acceptAnyList(cursor), cursor);
});

test("a snapshot keeps the parents, the abandoned children, and a wait in progress", async () => {
  const lab = new TreeLab();
  lab.parent("a", 2);
  lab.succeed(lab.start("a:0"));
  const longId = "b".repeat(1_024);
  lab.invoke(lab.start(longId), 1, "pages", "short:");
  lab.parent("c", 1);
  const before = digest(lab.state);
  lab.state.items.children.abandoned.set(lab.itemIndex("c:0"), CancelMode.LET_FINISH);
  assert.notEqual(digest(lab.state), before);
  lab.cancel("c");

  const backend = new MemorySnapshots();
  const context = { backend, clock: systemClock(), uuid: new Uint8Array(16), synced: async () => undefined };
  await writeCheckpoint({ ...context, state: lab.state }, 0);
  const loaded = new State();
  await loadSnapshot(backend, readMeta(backend) ?? assert.fail(), loaded);

  const { children } = loaded.items;
  assert.equal(digest(loaded), digest(lab.state));
  assert.deepEqual([children.parentIdOf(lab.itemIndex("short:0")), children.abandoned.size], [longId, 1]);
  assert.deepEqual(
    [loaded.runs.following("a:")?.metadata?.children?.unfinishedCount, children.bytes],
    [1, lab.state.items.children.bytes],
  );
});

test("a prefix names the parent, unless that would make an invalid ID", () => {
  const prefixes = ["order-1", "x".repeat(201), "kron:dead:1", "kron"].map((id) => childPrefixOf(id, "a b", "f00d"));
  assert.deepEqual(prefixes, ["order-1:a-b.f00d:", "a-b.f00d:", "a-b.f00d:", "a-b.f00d:"]);
});

test("only apply can add a call to a ledger", () => {
  const lab = new TreeLab();
  const ledger = lab.parent("a", 1).metadata?.ledger as EncodedValue;
  const run = lab.start("b");
  lab.rejected([Kind.RUN_LEDGER_SAVED, run.id, run.token, ledger], "KRON_PAYLOAD_INVALID");
  lab.rejected([Kind.RUN_IMPORTED, lab.create("c", onceOf(), 9_000), 9_000, ledger], "KRON_PAYLOAD_INVALID");

  const exported = { scheduledAtMs: 9_000, keyRun: 0, ledger: formatLedger(ledger), dueAtMs: 0, snoozeCount: 1 };
  assert.throws(() => toImportRecords([exported], true), { code: "KRON_OPTION_INVALID" });
});

test("a step's result can't pass for a call", () => {
  const ledger = encodeLedger({
    entries: [{ kind: STEP, name: "a", value: encodeTrusted([CHILDREN, "pages", null, 1]), atMs: 1 }],
  });
  assert.deepEqual([summarizeCalls(ledger), childOutcomesOf(ledger)], [undefined, []]);
});

test("a call that the handler has carried on from can't be made again", () => {
  const lab = deadTree(seen);
  const run = lab.resume(lab.retry("a", keep));
  lab.rejected(lab.invoked(run, 1), "KRON_CONFLICT");
});

test.run();
