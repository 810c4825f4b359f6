/** A smoke test for embedded clusters. `npm run test:edge` also runs it under emulation. */

import { suite } from "../support/suite.ts";
import { embeddedFaults } from "./embedded-faults.ts";
import { EmbeddedLab } from "./embedded-lab.ts";

const test = suite("embedded cluster failover", 300_000);

test("three apps form a cluster, and lose nothing when the leader is killed", async () => {
  const lab = await EmbeddedLab.start({ profile: "edge" });
  await lab.withLogsOnFailure(async () => {
    await lab.startLoad();
    await embeddedFaults.leaderKilled(lab);
    await lab.waitUntilHealthy();
    await lab.stopAndVerify();
  });
});

test.run();
