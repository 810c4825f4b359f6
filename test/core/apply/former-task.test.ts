import { equal, is, match, throws } from "uvu/assert";
import { foreignProgressError, hasForeignProgress } from "../../../src/core/apply/runs/former-task.ts";
import type { TargetSpec } from "../../../src/core/model/items/definition.ts";
import { encodeDefinition } from "../../../src/core/model/items/definition-codec.ts";
import { Kind, keepDueTime } from "../../../src/core/model/record.ts";
import { RestartMode } from "../../../src/core/model/runs/restart.ts";
import { rejectForeignProgress } from "../../../src/core/plan/restart-plans.ts";
import type { EncodedValue } from "../../../src/core/values/encoded-value.ts";
import { definitionOf, StateLab, storedValue } from "../../support/state-lab.ts";
import { suite } from "../../support/suite.ts";

const test = suite("a run's former task");
const callback = { kind: "callback" } as const;
const taskOf = (task: string) => ({ kind: "task", task }) as const;

/** A recurring callback whose job is running, and has saved a cursor. */
function createRunningJob() {
  const lab = new StateLab();
  const timer = lab.create("nightly", definitionOf(), 10_000);
  const run = lab.due(timer, 10_000, 0);
  lab.do([Kind.RUN_LEDGER_SAVED, run.id, run.token, storedValue(1) as EncodedValue]);

  const retarget = (target: TargetSpec) =>
    lab.do([Kind.TIMER_UPDATED, timer, encodeDefinition(definitionOf({ target })), 0, keepDueTime, null]);
  return { lab, run, retarget };
}

test("a run with progress starts no attempt in another task, and can only be discarded once it has stopped", () => {
  const { lab, run, retarget } = createRunningJob();
  retarget(taskOf("mail"));
  retarget(taskOf("purge"));
  is(hasForeignProgress(run), false);
  lab.rejected([Kind.RUN_DISCARDED, run.id, foreignProgressError(run)], "KRON_CONFLICT");

  lab.fail(run, 11_000);
  match(lab.rejected([Kind.RUN_CLAIMED, run.id, 2, 0], "KRON_CONFLICT"), "another task");
  lab.run([Kind.RUN_DISCARDED, run.id, foreignProgressError(run)]);
  equal(
    lab.history("nightly").map(({ outcome, detail }) => [outcome, detail?.formerTask]),
    [["DEAD", ""]],
  );
});

test("it carries on if its timer goes back", () => {
  const { lab, run, retarget } = createRunningJob();
  retarget(taskOf("mail"));
  retarget(callback);
  lab.fail(run, 11_000);
  lab.run([Kind.RUN_STARTED, run.id, 2]);
});

test("format 7 has no former tasks", () => {
  const { lab, run, retarget } = createRunningJob();
  lab.state.format = 7;
  retarget(taskOf("mail"));
  lab.fail(run, 11_000);
  lab.run([Kind.RUN_CLAIMED, run.id, 2, 0]);
});

test("no option retries a task's job as a command", () => {
  const command = definitionOf({
    target: { kind: "command", command: ["true"], cwd: undefined, env: {}, shell: false },
  });
  throws(() => rejectForeignProgress("job", "mail", command, { mode: RestartMode.KEEP }), /runs something else/);
});

test.run();
