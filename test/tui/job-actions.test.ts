/** The terminal UI's actions on a list's row, against a real engine, while another operator gets in the way. */

import { equal, is } from "uvu/assert";
import { changeJob, previewChange } from "../../bin/tui/queue-source.ts";
import type { OperationClient } from "../../src/admin/offline-client.ts";
import { internalsOf } from "../../src/app/kron-internals.ts";
import { createTestKron } from "../../src/testing.ts";
import { suite } from "../support/suite.ts";

const test = suite("terminal UI actions on a job");

for (const moment of ["before", "after"] as const) {
  test(`"Run now" doesn't end a later wait, if the job moves on ${moment} the question`, async () => {
    const kron = await createTestKron();
    const client = {
      call: (name: never, input: never) => internalsOf(kron).execute(name, input, null),
    } as unknown as OperationClient;
    const task = kron.task("drip", async ({ sleep }) => {
      await sleep("first", "1d");
      await sleep("second", "1d");
    });
    await task.enqueue(undefined, { id: "a" });
    await kron.clock.advance("1s");
    const moveOn = async () => {
      await kron.clock.advance("1s");
      await kron.jobs.promote("a");
      await kron.clock.advance("1s");
    };

    const { asOfMs: asOf } = await client.call("job.table", { state: "scheduled" });
    const asked = { kind: "job.change", action: "runNow", state: "scheduled", id: "a", asOf } as const;
    if (moment === "before") await moveOn();
    const { action } = await previewChange(client, {
      kind: "job.preview",
      id: "a",
      confirmation: { prompt: "", action: asked },
    });
    if (moment === "after") await moveOn();

    is("version" in action && typeof action.version, "string");
    await changeJob(client, action as typeof asked);
    await kron.clock.advance("1s");
    const job = await kron.jobs.get("a");
    equal([job?.state, job?.waitingFor?.name], ["scheduled", "second"]);
  });
}

test.run();
