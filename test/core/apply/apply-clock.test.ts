import * as assert from "uvu/assert";
import { awaitsTrustedClock, hasStaleDueTime } from "../../../src/core/apply/apply-clock.ts";
import { Kind } from "../../../src/core/model/record.ts";
import { definitionOf, StateLab } from "../../support/state-lab.ts";
import { suite } from "../../support/suite.ts";

const test = suite("applying clock records");

test("shifts only timers scheduled under the distrusted clock, and ignores a repeated record", () => {
  const lab = new StateLab();
  const { atMs, state } = lab;
  lab.create("old", definitionOf(), atMs + 1_000);
  lab.entry([Kind.CLOCK_DISTRUSTED, 0, 9_000_000]);
  lab.create("new", definitionOf(), atMs + 1_000);
  lab.entry([Kind.TIMER_CREATED, "imported", 1, 8_000_000, 8_001_000, null]);
  const dueTimes = () => [0, 1, 2].map((itemIndex) => state.items.nextAtMs.get(itemIndex));
  lab.entry([Kind.CLOCK_DISTRUSTED, 500, 9_000_000], [Kind.CLOCK_DISTRUSTED, 500, 9_000_000]);
  assert.equal(dueTimes(), [atMs + 1_000, atMs + 1_500, 8_001_000]);
  lab.entry([Kind.CLOCK_TRUSTED, 700], [Kind.CLOCK_TRUSTED, 900]);
  assert.equal(dueTimes(), [atMs + 1_000, atMs + 1_700, 8_001_000]);
  assert.equal(
    [state.untrustedClock, awaitsTrustedClock(state, 1), hasStaleDueTime(state, 1)],
    [undefined, false, false],
  );
});

test("trusting the clock doesn't give a due time to an interval that has none", () => {
  const lab = new StateLab();
  lab.entry([Kind.CLOCK_DISTRUSTED, 0, 9_000_000]);
  lab.create("ended", { ...definitionOf(), endsMs: lab.atMs }, 0);
  const { anchorMs, nextAtMs } = lab.state.items;
  const beforeMs = anchorMs.get(0);

  lab.entry([Kind.CLOCK_TRUSTED, 700]);
  assert.equal([anchorMs.get(0), nextAtMs.get(0)], [beforeMs + 700, 0]);
});

test("trusting the clock skips a timer that has been removed in the meantime", () => {
  const lab = new StateLab();
  lab.do([Kind.CLOCK_DISTRUSTED, 0, 9_000_000]);
  const removed = lab.create("removed", definitionOf(), 11_000);
  lab.create("kept", definitionOf(), 11_000);
  lab.do([Kind.TIMER_CANCELLED, removed]);
  lab.do([Kind.TIMER_REMOVED, "removed"]);

  assert.equal(lab.entry([Kind.CLOCK_TRUSTED, 700]).itemIndexes, [lab.itemIndex("kept")]);
  assert.is(lab.nextAtMs("kept"), 11_700);
});

test.run();
