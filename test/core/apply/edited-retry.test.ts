import { equal, is, throws } from "uvu/assert";
import { editedRetrySinceFormat } from "../../../src/core/apply/steps/edited-retry.ts";
import { encodeDefinition } from "../../../src/core/model/items/definition-codec.ts";
import { atomicBatch, Kind, type LogRecord } from "../../../src/core/model/record.ts";
import { timerEdited } from "../../../src/core/model/record-builders.ts";
import { type Restart, RestartMode } from "../../../src/core/model/runs/restart.ts";
import { planEditedRetry } from "../../../src/core/plan/change-plans.ts";
import type { PlanContext } from "../../../src/core/plan/item-request.ts";
import { decodeValue } from "../../../src/core/values/encoded-value.ts";
import { onceOf, storedValue } from "../../support/state-lab.ts";
import { suite } from "../../support/suite.ts";
import { JobLab } from "./job-lab.ts";

const test = suite("an edit with its retry");

class EditLab extends JobLab {
  constructor() {
    super();
    if (this.state.format < editedRetrySinceFormat) this.do([Kind.FORMAT_RAISED, editedRetrySinceFormat]);
  }

  plan(restart?: Restart, { changesPayload = true } = {}): readonly LogRecord[] {
    const edit = timerEdited({
      item: this.timer,
      definition: encodeDefinition(onceOf()),
      payload: storedValue("new"),
    });
    const plan = planEditedRetry(() => (changesPayload ? [edit] : []), restart && "ada", restart);
    return plan({ state: this.state, nowMs: this.atMs } as PlanContext, this.itemIndex("a"));
  }

  /** Returns whether each record was applied. */
  commit(records: readonly LogRecord[]): boolean[] {
    const { outcomes } = this.entry([Kind.REQUEST_RECORDED, atomicBatch, records.length], ...records);
    return outcomes.slice(1).map(({ kind }) => kind !== "rejected");
  }

  get payload(): unknown {
    return decodeValue(this.state.items.payloads.get(this.itemIndex("a")));
  }
}

test("both records apply to a dead job, and one is enough if there's nothing to edit", () => {
  for (const restart of [undefined, { mode: RestartMode.KEEP }]) {
    const lab = new EditLab();
    throws(() => lab.plan(restart), /hasn't failed/);
    lab.fail(lab.start(), 0);
    is(lab.plan(restart, { changesPayload: false }).length, 1);
    equal([lab.commit(lab.plan(restart)), lab.payload], [[true, true], "new"]);
  }
});

test("neither applies if the job was retried or removed after they were planned", () => {
  const lab = new EditLab();
  lab.fail(lab.start(), 0);
  const records = lab.plan();
  lab.run([Kind.RUN_REOPENED, lab.timer, null, ""]);
  equal([lab.commit(records), lab.payload], [[false, false], "old"]);

  lab.do([Kind.TIMER_CANCELLED, lab.timer]);
  lab.do([Kind.TIMER_REMOVED, "a"]);
  equal(lab.commit(records), [false, false]);
});

test("neither applies to a child whose parent has stopped waiting for it", () => {
  const lab = new EditLab();
  const parent = lab.due(lab.create("parent", onceOf(), 9_000), 9_000, 0);
  const timer = lab.create("parent:call:0", onceOf(), 9_000, "old");
  lab.do([Kind.RUN_INVOKED, parent.id, parent.token, "call", "parent:call:", 1, 0]);
  lab.fail(lab.due(timer, 9_000, 0), 0);
  lab.succeed(parent);

  const edit = timerEdited({ item: timer, definition: encodeDefinition(onceOf()), payload: storedValue("new") });
  equal(lab.commit([edit, [Kind.RUN_REOPENED, timer, null, ""]]), [false, false]);
});

test.run();
