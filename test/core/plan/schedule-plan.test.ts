import * as assert from "uvu/assert";
import { liveJobsOf } from "../../../src/api/shared/timer-jobs.ts";
import { maxFormat } from "../../../src/core/model/format.ts";
import type { ScheduleSpec } from "../../../src/core/model/items/definition.ts";
import { definitionKey, encodeDefinition } from "../../../src/core/model/items/definition-codec.ts";
import type { ItemDefinition } from "../../../src/core/model/items/item-definition.ts";
import { noRetry } from "../../../src/core/model/items/retry.ts";
import { encodePayload } from "../../../src/core/model/payload.ts";
import { Kind } from "../../../src/core/model/record.ts";
import { planCancelledOccurrence } from "../../../src/core/plan/change-plans.ts";
import type { PlanContext } from "../../../src/core/plan/item-request.ts";
import { jitterMs } from "../../../src/core/plan/recurrence.ts";
import { planMissedOccurrences, planSchedule } from "../../../src/core/plan/schedule-plan.ts";
import { Zones } from "../../../src/core/time/zone.ts";
import type { Engine } from "../../../src/engine/engine.ts";
import { Recurrences } from "../../../src/engine/scheduling/recurrences.ts";
import { cronOf, definitionOf, StateLab } from "../../support/state-lab.ts";
import { suite } from "../../support/suite.ts";

const test = suite("schedule planning");
const recurrences = new Recurrences(new Zones({ canonicalName: (zone) => zone, offsetMs: () => 0 }));

/** Applies schedule plans to a state, the way the engine does. */
class Lab extends StateLab {
  constructor() {
    super();
    this.state.format = maxFormat;
  }

  plan(definition: ItemDefinition, payload?: unknown, isDeclared = true) {
    const atMs = definition.schedule.kind === "at" ? 90_000 : undefined;
    const key = definitionKey(definition);
    const request = {
      id: "a",
      definition,
      key,
      atMs,
      payload: encodePayload(payload),
      requestedAtMs: this.atMs,
      isDeclared,
    };
    return planSchedule(this.planContext, request, encodeDefinition(definition));
  }

  schedule(definition: ItemDefinition, payload?: unknown): number {
    const plan = this.plan(definition, payload);
    assert.ok(plan);
    for (const outcome of this.entry(...(plan.missed === undefined ? [] : [plan.missed]), plan.change).outcomes)
      assert.is.not(outcome.kind, "rejected");
    return this.nextAtMs("a");
  }

  get planContext(): PlanContext {
    return { state: this.state, recurrences, nowMs: this.atMs };
  }
}

const schedules: readonly ScheduleSpec[] = [
  { kind: "after", afterMs: 60_000 },
  { kind: "at" },
  { kind: "every", everyMs: 60_000 },
  cronOf("*/5 * * * *").schedule,
];

test("identical options are a no-op, and an unchanged schedule keeps its due time", () => {
  for (const schedule of schedules) {
    for (const overlap of ["delay", "skip"] as const) {
      const lab = new Lab();
      const definition = definitionOf({ schedule, overlap });
      const dueMs = lab.schedule(definition, 1);
      lab.atMs += 7_000;
      assert.is(lab.plan(definition, 1), undefined);
      assert.is(lab.schedule(definition, 2), dueMs, schedule.kind);
      assert.is(lab.schedule({ ...definition, retry: noRetry }, 2), dueMs, schedule.kind);
    }
  }
});

test("a new schedule starts from now, after the old one's due occurrences are recorded as missed", () => {
  const lab = new Lab();
  lab.schedule(definitionOf());
  lab.atMs += 3_500;
  const plan = lab.plan(definitionOf({ schedule: { kind: "every", everyMs: 2_000 } }));
  assert.equal(plan?.missed, [Kind.RUN_MISSED, lab.reference("a"), 11_000, 13_000, 3, 14_000, "updated"]);
  assert.is(lab.schedule(definitionOf({ schedule: { kind: "every", everyMs: 2_000 } })), 15_500);
  assert.is(planMissedOccurrences(lab.planContext, lab.itemIndex("a"), "cancelled"), undefined);
});

test("an occurrence isn't missed while jitter is still delaying it", () => {
  const lab = new Lab();
  const dueMs = lab.schedule(definitionOf({ jitterMs: 900 }));
  const jitter = jitterMs(definitionOf({ jitterMs: 900 }), "a", dueMs);
  lab.atMs = dueMs + jitter - 1;
  assert.is(planMissedOccurrences(lab.planContext, lab.itemIndex("a"), "paused"), undefined);
  lab.atMs += 1;
  assert.ok(planMissedOccurrences(lab.planContext, lab.itemIndex("a"), "paused"));
});

test("a fixed delay changed during a run waits for that run to finish", () => {
  const lab = new Lab();
  const definition = definitionOf({ overlap: "delay" });
  const dueMs = lab.schedule(definition);
  lab.atMs = dueMs;
  lab.do([Kind.RUN_DUE, lab.reference("a"), dueMs, 0, 0, 1]);
  assert.is(lab.schedule({ ...definition, schedule: { kind: "every", everyMs: 9_000 } }), 0);
});

test("a finished job runs again only for a new time, whatever the payload", () => {
  for (const schedule of [{ kind: "after", afterMs: 1_000 }, { kind: "at" }] as const) {
    const lab = new Lab();
    const definition = definitionOf({ schedule });
    const dueMs = lab.schedule(definition, 1);
    lab.atMs = dueMs;
    lab.succeed(lab.due(lab.reference("a"), dueMs, 0));
    assert.is(lab.plan(definition, 1), undefined);
    assert.is(lab.schedule(definition, 2), 0, "a declaration only edits the job");
    // Outside a declaration, `after` counts from the call.
    const expectedMs = schedule.kind === "after" ? dueMs + 1_000 : undefined;
    assert.is(lab.plan(definition, 2, false)?.change[4], expectedMs);
  }
});

test("a fixed delay that becomes a fixed rate keeps the time that its next run has drifted from", () => {
  const delay = definitionOf({ schedule: { kind: "every", everyMs: 60_000 }, overlap: "delay", startsMs: 60_000 });
  const dueAfterChange = (atMs: number, startsMs = 60_000): number => {
    const lab = new Lab();
    const timer = lab.create("a", delay, 60_000);
    lab.atMs = 90_000;
    lab.succeed(lab.due(timer, 60_000, 0), 150_000);
    lab.atMs = atMs;
    return lab.schedule({ ...delay, overlap: "skip", startsMs });
  };

  assert.equal([dueAfterChange(110_000), dueAfterChange(130_000)], [120_000, 120_000]);
  assert.is(dueAfterChange(130_000, 61_000), 181_000, "a different schedule starts from now");
});

test("cancelling an occurrence that dates from a distrusted clock replaces it without a history row", () => {
  const lab = new Lab();
  lab.do([Kind.CLOCK_DISTRUSTED, 0, 9_000_000]);
  const staleMs = lab.schedule(cronOf("* * * * *"));
  lab.atMs = 9_010_000;
  lab.do([Kind.CLOCK_TRUSTED, 9_000_000]);

  lab.entry(...planCancelledOccurrence(lab.planContext, lab.itemIndex("a"), staleMs));
  assert.equal([lab.nextAtMs("a"), lab.history("a")], [9_060_000, []]);
});

test("cancelling an occurrence just after the clock is trusted leaves the later ones due", () => {
  const afterCancelling = (atMs?: number) => {
    const lab = new Lab();
    lab.do([Kind.CLOCK_DISTRUSTED, 0, 9_000_000]);
    const staleMs = lab.schedule(cronOf("* * * * *"));
    lab.atMs = 9_010_000;
    lab.do([Kind.CLOCK_TRUSTED, 9_000_000]);

    lab.atMs = 9_190_000;
    lab.entry(...planCancelledOccurrence(lab.planContext, lab.itemIndex("a"), atMs ?? staleMs));
    return [lab.nextAtMs("a"), ...lab.history("a").map((row) => `${row.count} ${row.detail?.reason}`)];
  };

  assert.equal(afterCancelling(), [9_060_000]);
  assert.equal(afterCancelling(9_060_000), [9_120_000, "1 cancelled"]);
  assert.equal(afterCancelling(9_120_000), [9_180_000, "1 cancelled", "1 late"]);
});

test("an occurrence that dates from a distrusted clock isn't listed as a job", () => {
  const lab = new Lab();
  lab.do([Kind.CLOCK_DISTRUSTED, 0, 9_000_000]);
  lab.schedule(cronOf("* * * * *"));
  lab.atMs = 9_010_000;
  lab.do([Kind.CLOCK_TRUSTED, 9_000_000]);

  const engine = { state: lab.state, recurrences } as Engine;
  const listAt = (nowMs: number) => liveJobsOf(engine, lab.itemIndex("a"), nowMs).map((job) => job.scheduledAtMs);
  assert.equal([listAt(9_010_000), listAt(9_070_000)], [[], [9_060_000]]);
});

test.run();
