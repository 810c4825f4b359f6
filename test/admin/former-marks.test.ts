import assert from "node:assert/strict";
import { timerStore, toStoredTimer } from "../../src/admin/timer-store.ts";
import { internalsOf } from "../../src/app/kron-internals.ts";
import { syncTimers } from "../../src/config/sync.ts";
import { createKron } from "../support/runtimes.ts";
import { suite } from "../support/suite.ts";

const test = suite("a mark from a release that showed a URL's path");

for (const [target, fingerprint] of [
  [{ http: "https://hooks.example/T0a1B2c3D4e5?key=1" }, "fb3bfa28c979fbe0"],
  [{ command: ["curl", "https://ping.example/T0a1B2c3D4e5"] }, "74c433c9953e079b"],
] as const) {
  test(`still lets a sync cancel its ${Object.keys(target)} timer, unless that has changed`, async () => {
    await using kron = createKron();
    await kron.start();
    const options = { ...target, every: "1h", misfire: { within: "1d" } } as const;
    await kron.schedule("removed", options);
    await kron.schedule("changed", { ...options, every: "2h" });

    const { execute } = internalsOf(kron);
    const store = timerStore({
      find: async (id) => toStoredTimer(await execute("timer.get", { id, orNull: true }, null)),
      schedule: (id, declared) => kron.schedule(id, declared),
      cancel: (id) => kron.timers.cancel(id),
      marks: () => execute("sync.marks", {}, null),
      mark: (marks) => execute("sync.mark", { marks }, null),
    });
    await store.mark(["changed", "removed"].map((id) => [id, "crontab", fingerprint, ""]));
    const request = { source: "crontab", timers: [], prune: true, adopt: false, isDryRun: false } as const;
    const { steps } = await syncTimers({ ...request, onRejected: "stop" }, store);
    assert.deepEqual(
      steps.map(({ id, kind }) => `${kind} ${id}`),
      ["keep changed", "prune removed"],
    );
  });
}

test.run();
