import assert from "node:assert/strict";
import { checkState } from "../../../src/core/checks/invariants.ts";
import { encodeDefinition } from "../../../src/core/model/items/definition-codec.ts";
import { CancelMode, Kind } from "../../../src/core/model/record.ts";
import { type LiveChildren, packOutcome } from "../../../src/core/model/runs/children.ts";
import { EntryKind } from "../../../src/core/model/runs/ledger.ts";
import { Status } from "../../../src/core/model/runs/outcome.ts";
import { maxDurationMs } from "../../../src/core/time/duration.ts";
import { onceOf, StateLab } from "../../support/state-lab.ts";
import { suite } from "../../support/suite.ts";

const test = suite("state invariants for children");
const prefix = "book:pages.5eed:";
const job = onceOf();

/** A parent that's waiting for three children: one completed, one dead, and one that isn't due yet. */
function createTree() {
  const lab = new StateLab();
  const parent = lab.due(lab.create("book", job, lab.atMs), lab.atMs, 0);
  lab.entry(
    ...[0, 1, 2].map(
      (index) => [Kind.TIMER_CREATED, prefix + index, encodeDefinition(job), 0, lab.atMs, null] as const,
    ),
    [Kind.RUN_INVOKED, parent.id, parent.token, "pages", prefix, 3, 7],
  );
  lab.run([Kind.RUN_SNOOZED, parent.id, parent.token, lab.atMs + maxDurationMs, [EntryKind.CHILDREN, "pages"]]);

  const start = (index: number) => lab.due(lab.reference(prefix + index), lab.atMs, 0);
  lab.succeed(start(0));
  lab.fail(start(1), 0);

  const { items, runs } = lab.state;
  const children = parent.metadata?.children as LiveChildren;
  return { lab, items, runs, parent, children, start, last: lab.itemIndex(`${prefix}2`) };
}

function assertDetects(message: RegExp, corrupt: (tree: ReturnType<typeof createTree>) => unknown): void {
  const tree = createTree();
  corrupt(tree);
  assert.match(checkState(tree.lab.state).join("\n"), message);
}

test("detects counts and outcomes that don't match the children", () => {
  assertDetects(/unfinished child count of 2, but should have 1/, ({ children }) => children.unfinishedCount++);

  for (const [index, outcome] of [
    [0, packOutcome(Status.ACTIVE, 0)],
    [1, packOutcome(Status.DEAD, 1)],
    [1, packOutcome(Status.MISSED, 2)],
    [2, packOutcome(Status.DEAD, 2)],
    [2, packOutcome(Status.COMPLETED, 1)],
  ] as const) {
    assertDetects(new RegExp(`wrong outcome for its child "${prefix}${index}"`), ({ children }) =>
      children.outcomes.splice(index, 1, outcome),
    );
  }
  assertDetects(/wrong outcome for its child/, ({ items, last }) => items.children.delete(last));
});

test("detects a parent that its children or its ledger don't know", () => {
  assertDetects(/can't be found by its children/, ({ children }) => Object.assign(children, { prefix: "other:" }));
  assertDetects(/aren't in its ledger/, ({ children }) => Object.assign(children, { name: "other" }));
});

test("detects a parent that nothing will wake", () => {
  assertDetects(/children that have all finished/, ({ children }) => children.outcomes.pop());
  assertDetects(/children that have all finished/, ({ lab, parent, start }) => {
    const { retryAtMs } = parent;
    lab.succeed(start(2));
    parent.retryAtMs = retryAtMs;
  });
});

test("a parent that was woken may be moved to any date", () => {
  const { lab, parent, start } = createTree();
  lab.succeed(start(2));
  parent.retryAtMs = lab.atMs + 2 * maxDurationMs;
  assert.deepEqual(checkState(lab.state), []);
});

test("detects a child that runs for nobody, and marks that are out of place", () => {
  assertDetects(/no run is waiting for/, ({ lab, items }) => {
    lab.do([Kind.TIMER_CANCELLED, lab.reference("book")]);
    items.children.abandoned.clear();
  });
  assertDetects(/marked abandoned, but isn't/, ({ lab, items }) =>
    items.children.abandoned.set(lab.itemIndex(`${prefix}0`), CancelMode.ABORT),
  );
  assertDetects(/marked abandoned, but isn't/, ({ lab, items }) =>
    items.children.abandoned.set(lab.itemIndex("book"), CancelMode.ABORT),
  );
  assertDetects(/leftover parent/, ({ lab, items }) => {
    const itemIndex = lab.itemIndex(`${prefix}0`);
    lab.do([Kind.TIMERS_EVICTED, [items.reference(itemIndex)]]);
    items.children.add(itemIndex, "book");
  });
});

test.run();
