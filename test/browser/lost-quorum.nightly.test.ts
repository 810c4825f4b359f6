/** What the dashboard says while a cluster loses two nodes and gets them back, compared with what the engine knows. */

import * as assert from "uvu/assert";
import { until } from "../../scripts/harness/deadline.ts";
import { kronAsync } from "../bin/kron-process.ts";
import { suite } from "../support/suite.ts";
import { inBrowser } from "./browser-suite.ts";
import { healthOf, ThreeNodes } from "./three-nodes.ts";

const quorumSuite = suite("the dashboard without a quorum", 400_000);
const test = inBrowser(quorumSuite);

/** Well under the ten seconds that it takes to confirm an outage. */
const toleranceMs = 7_000;

function assertNear(actualMs: number | undefined, expectedMs: number, what: string): void {
  const errorMs = (actualMs ?? 0) - expectedMs;
  assert.ok(Math.abs(errorMs) < toleranceMs, `${what} is off by ${errorMs} ms`);
}

test("each outage keeps its real start and end, whichever node leads", async (rig) => {
  await using cluster = new ThreeNodes();
  const [first, survivor, second] = await cluster.startAll();
  await kronAsync(["enqueue", "mail", "--data-dir", first.dataDir]);
  await rig.open(await cluster.serveDashboard(survivor));
  await rig.waitForText("No issues.");

  await cluster.stop(first, "SIGKILL");
  const firstDiedAtMs = Date.now();
  await rig.waitForText(`Node ${first.name} is down`);
  const falseClaims = await rig.watchFor(/No issues|Kron isn't running|No process handles/);

  await cluster.stop(second, "SIGKILL");
  const secondDiedAtMs = Date.now();
  await rig.waitForText("Kron has no leader");
  const noLeader = await until(
    async () => {
      const { issues, asOfMs } = await healthOf(survivor);
      return asOfMs > secondDiedAtMs + 20_000 && issues[0];
    },
    "the quorum has been lost for a while",
    90_000,
  );
  assertNear(noLeader.sinceMs, secondDiedAtMs, "The loss of the quorum");

  await cluster.start(first);
  const firstReturnedAtMs = Date.now();
  await rig.waitForText(`Node ${second.name} is down`);
  await rig.waitForText(`Node ${first.name}'s outage ended`);
  await rig.waitForText("Kron found a leader");
  const { issues } = await healthOf(survivor);
  assertNear(issues.find(({ kind }) => kind === "node-down")?.sinceMs, secondDiedAtMs, "The second node's death");
  assert.equal(await falseClaims(), []);

  await cluster.start(second);
  const secondReturnedAtMs = Date.now();
  await rig.waitForText(`Node ${second.name}'s outage ended`);

  // Each node has now restarted, so the outages can only have come from the log.
  await cluster.stop(survivor, "SIGTERM");
  await cluster.start(survivor);
  const { resolved } = await healthOf(survivor);
  for (const [key, sinceMs, untilMs] of [
    [`node-down::${first.name}`, firstDiedAtMs, firstReturnedAtMs],
    [`node-down::${second.name}`, secondDiedAtMs, secondReturnedAtMs],
    ["no-leader::", secondDiedAtMs, firstReturnedAtMs],
  ] as const) {
    const outage = resolved.findLast((issue) => issue.key === key);
    assertNear(outage?.sinceMs, sinceMs, `The start of ${key}`);
    assertNear(outage?.resolvedAtMs, untilMs, `The end of ${key}`);
  }
  await rig.waitForText("No issues.");
  await rig.waitForText("Kron found a leader");
});

quorumSuite.run();
