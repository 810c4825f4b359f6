/** A rolling deploy that renames a timer, in real time, in every deployment mode. */

import { equal, is, match } from "uvu/assert";
import { until } from "../../../scripts/harness/deadline.ts";
import { quiet } from "../../../scripts/harness/quiet.ts";
import { kronAsync } from "../../bin/kron-process.ts";
import { deploy, modes, skipReasonOf } from "../../support/modes.ts";
import { createKron, noop } from "../../support/runtimes.ts";
import { Kron } from "../../support/shipped.ts";
import { suite } from "../../support/suite.ts";

const test = suite("undeclared timers in every mode");
const often = { every: "50ms", task: "send" } as const;

// A second process only attaches to a cluster's leader.
for (const mode of modes.filter((each) => each !== "cluster follower")) {
  test.skipRest(skipReasonOf(mode));

  test(`${mode}: a timer stops with the last process that declares it, and resumes with the next`, async () => {
    const { kron, storage, cliFlags, close } = await deploy(mode);
    const countOf = async (id: string) => (await kron.timers.get(id))?.succeededCount ?? 0;
    const runsTwice = async (id: string): Promise<void> => {
      const count = await countOf(id);
      await until(async () => (await countOf(id)) >= count + 2, `${id} runs`);
    };
    const startOldRelease = async (): Promise<Kron> => {
      const old = storage.store === undefined ? createKron(storage) : new Kron({ ...storage, logger: quiet });
      await old.schedule("old", often);
      await old.start({ attach: storage.store === undefined });
      return old;
    };

    try {
      kron.task("send", noop);
      await kron.schedule("new", { ...often, declare: true });
      {
        await using old = await startOldRelease();
        await old.schedule("customer", often);
        await runsTwice("old");
      }

      await until(async () => (await kron.timers.get("old"))?.state === "orphaned", "the old timer is orphaned");
      const count = await countOf("old");
      await runsTwice("customer");
      await runsTwice("new");
      is(await countOf("old"), count);
      equal((await kron.jobs.list({ timer: "old", state: "waiting" })).items, []);
      match(
        (await kronAsync(["timer", "status", "old", ...cliFlags])).stdout,
        /orphaned \(it's no longer in the code: no running process declares/,
      );

      await using _rolledBack = await startOldRelease();
      await runsTwice("old");
    } finally {
      await close();
    }
  });
}

test.run();
