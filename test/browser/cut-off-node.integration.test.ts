/** What the dashboard says on both sides of a partition, compared with what the engine knows. */

import * as assert from "uvu/assert";
import { until } from "../../scripts/harness/deadline.ts";
import { kronAsync } from "../bin/kron-process.ts";
import { suite } from "../support/suite.ts";
import { inBrowser } from "./browser-suite.ts";
import { healthOf, ThreeNodes } from "./three-nodes.ts";

const partitionSuite = suite("the dashboard during a partition", 300_000);
const test = inBrowser(partitionSuite);

test("a leader that's cut off has no leader, and is down for the others until it's back", async (rig) => {
  await using cluster = new ThreeNodes();
  const [leader, other] = await cluster.startAll();
  await kronAsync(["enqueue", "video", '"hang"', "--data-dir", leader.dataDir]);
  const [inside, outside] = await Promise.all([cluster.serveDashboard(leader), cluster.serveDashboard(other)]);
  await rig.open(inside);
  await rig.waitForText("No issues.");

  const falseClaims = await rig.watchFor(/Kron isn't running|No process handles|is down/);
  cluster.cutOff(leader);
  const cutAtMs = Date.now();
  await rig.waitForText("Kron has no leader");
  await rig.waitForText(/can't reach n\d and n\d/);
  for (const route of ["overview", "queues", "queue/video", "processes"]) {
    await rig.open(`${new URL(inside).origin}/#/${route}`);
    assert.equal(await rig.findLines(/\bhealthy|\bLive\b|(is|are|\d) running/), [], route);
  }
  assert.equal(await falseClaims(), []);

  const issue = await until(async () => {
    const { status, issues } = await healthOf(other);
    assert.is.not(status, "ok");
    return issues.find(({ kind }) => kind === "node-down");
  }, "the others report the node");
  await rig.open(outside);
  await rig.waitForText(`Node ${leader.name} is down`);
  // The loss takes ten seconds to confirm, and the node's own report is later still.
  const [ownIssue] = (await healthOf(leader)).issues;
  for (const sinceMs of [issue.sinceMs, ownIssue?.sinceMs ?? 0]) assert.ok(Math.abs(sinceMs - cutAtMs) < 8_000);

  cluster.network.heal();
  await rig.waitForText(`Node ${leader.name}'s outage ended`);
  const { resolved } = await healthOf(leader);
  const outages = resolved.filter(({ kind }) => kind === "node-down" || kind === "no-leader");
  assert.equal(
    outages.map(({ kind }) => kind),
    ["node-down"],
    "The cluster itself had a leader throughout",
  );

  await rig.open(`${new URL(inside).origin}/#/overview`);
  await cluster.stop(leader, "SIGKILL");
  await rig.waitForText("This node is down.");
  await rig.waitForText(other.endpoints.address);
  assert.equal(await rig.findLines(/isn't running|No timers or jobs will start|No process/), []);
  assert.match((await kronAsync(["status", "--data-dir", leader.dataDir])).stdout, "This node is down");
});

partitionSuite.run();
