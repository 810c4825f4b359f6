/** What `result()` returns for the jobs that finish while Kron shuts down. */

import { equal } from "uvu/assert";
import { until } from "../../scripts/harness/deadline.ts";
import { deploy, modes, skipReasonOf } from "../support/modes.ts";
import { codeOf } from "../support/runtimes.ts";
import { suite } from "../support/suite.ts";

const count = 200;
/** Results this large fill many of the history's blocks, which take several turns to read back. */
const padding = "x".repeat(4_000);

for (const mode of modes) {
  const test = suite(`results at shutdown in ${mode} mode`);
  test.skipRest(skipReasonOf(mode));

  for (const hasFollowUps of [false, true]) {
    test(`every job that completes during the drain has its result${hasFollowUps ? ", despite a follow-up" : ""}`, async () => {
      const { kron, close } = await deploy(mode, { concurrency: count });
      try {
        const releases: (() => void)[] = [];
        const task = kron.task("render", { concurrency: count }, async () => {
          await new Promise<void>((resolve) => releases.push(resolve));
          return padding;
        });
        const enqueueAll = (options?: object) =>
          Promise.all(Array.from({ length: count }, (_, n) => task.enqueue(undefined, { id: `job-${n}`, ...options })));

        const later = await task.enqueue(undefined, { after: "1h" });
        const codes = Promise.all([later, ...(await enqueueAll())].map((job) => codeOf(() => job.result())));
        await until(() => releases.length === count, "every job has started");
        if (hasFollowUps) await enqueueAll({ debounce: "1h" });
        // This round trip follows the waits to the leader.
        await later.get();

        const stopped = kron.shutdown();
        for (const release of releases) release();
        await stopped;

        const [unfinished, ...completed] = await codes;
        equal([unfinished, completed.filter((code) => code !== "none").length], ["KRON_STOPPED", 0]);
      } finally {
        await close();
      }
    });
  }

  test.run();
}
