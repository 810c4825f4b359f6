/** Health in every deployment mode. */

import { once } from "node:events";
import * as assert from "uvu/assert";
import { until } from "../../../scripts/harness/deadline.ts";
import { Client } from "../../../src/client.ts";
import type { Health } from "../../../src/core/health/health.ts";
import { kronAsync } from "../../bin/kron-process.ts";
import { adminToken, ServerRig } from "../../client/server-rig.ts";
import { allocatePeers, createNode, deploy, modes, skipReasonOf, stopAll } from "../../support/modes.ts";
import { createKron, freshDirectory } from "../../support/runtimes.ts";
import { suite } from "../../support/suite.ts";
import { brokenHandler, jobs, summarize } from "./scenarios.ts";

const test = suite("health in every mode", 180_000);
const { handler: bounce } = brokenHandler("Bounced");

async function runHealth(flags: readonly string[]): Promise<[exitCode: number | null, issues: string[]]> {
  const { exitCode, stdout } = await kronAsync(["health", "--json", ...flags]);
  return [exitCode, summarize(JSON.parse(stdout) as Health)];
}

for (const mode of modes) {
  const name = `${mode}: a critical task's dead job is an issue until it's dismissed, and an outage until it's over`;
  const skipReason = skipReasonOf(mode);
  if (skipReason !== undefined) test.skip(name, skipReason);
  else {
    test(name, async () => {
      const { kron, cliFlags, close } = await deploy(mode);
      try {
        kron.task("mail", { maxAttempts: 1, severity: "critical" }, ({ payload }) => payload ?? bounce());
        await (await kron.enqueue("mail", "good")).finished();
        const job = await kron.enqueue("mail");
        await job.finished();
        assert.equal(await runHealth(cliFlags), [8, ["critical dead-jobs mail"]]);
        assert.match(await kron.metrics(), /^kron_health_issue\{check="dead-jobs",.*task="mail"\} 1$/m);
        await kron.jobs.dismiss(job.id);
        await until(async () => (await kron.health()).status === "ok", "every check passes");
        assert.ok((await kron.health()).resolved.some(({ kind }) => kind === "dead-jobs"));

        const bank = brokenHandler("503 from the bank");
        kron.task("charge", { retry: { base: "1h" }, severity: "warning" }, bank.handler);
        await kron.enqueueMany(jobs("charge", 12));
        await until(async () => `${summarize(await kron.health())}` === "warning failing charge", "the outage shows");
        bank.isFixed = true;
        await kron.enqueue("charge");
        await until(async () => (await kron.health()).status === "ok", "a success clears it");
      } finally {
        await close();
      }
    });
  }
}

for (const mode of ["attached", "cluster follower"] as const) {
  test(`${mode}: a task gets its alert while every slot is busy`, async () => {
    const { kron, close } = await deploy(mode, { concurrency: 1, notify: [{ task: "page", batchWindow: 0 }] });
    try {
      const started: string[] = [];
      kron.task("page", () => void started.push("page"));
      kron.task("sync", { expect: { within: "1s" } }, async ({ signal }) => {
        started.push("sync");
        await once(signal, "abort");
      });
      await kron.enqueue("sync");

      await until(async () => (await kron.health()).status === "critical" && started.length > 1, "the alert arrives");
      assert.equal(started, ["sync", "page"]);
    } finally {
      await close();
    }
  });
}

test("HTTP returns the same issues as the socket, and a tenant sees only its own", async () => {
  const rig = new ServerRig();
  await rig.start();
  const kron = createKron({ dataDir: `${rig.directory}/data` });
  const [admin, globex] = [{}, { tenant: "globex" }].map(
    (scope) => new Client(rig.address, { token: adminToken, ...scope }),
  );
  try {
    kron.task("mail", { maxAttempts: 1 }, bounce);
    await kron.start({ attach: true });
    const { id } = await kron.tenant("acme").enqueue("mail");
    await kron.tenant("acme").jobs.finished(id);
    const { issues } = await kron.health();
    assert.equal([issues.length, (await admin?.health())?.issues], [1, issues]);
    assert.is((await globex?.health())?.status, "ok");
  } finally {
    for (const client of [admin, globex]) client?.close();
    await kron.shutdown();
    await rig.dispose();
  }
});

test("a cluster reports a node that's down, then the loss of its leader, then that it's stopped", async () => {
  const peers = await allocatePeers("n1", "n2", "n3");
  const dataDir = freshDirectory();
  const nodes = [createNode("n1", peers, { dataDir }), createNode("n2", peers), createNode("n3", peers)] as const;
  const reports = (...issues: readonly string[]) =>
    until(async () => String(summarize(await nodes[0].health())) === String(issues), `health reports ${issues}`);
  try {
    await Promise.all(nodes.map((node) => node.start()));
    const events: string[] = [];
    nodes[0].on("node", ({ type }) => events.push(type));
    nodes[0].on("health", ({ type }) => events.push(type));

    await stopAll([nodes[2]]);
    await reports("warning node-down");
    await until(() => events.includes("ISSUE_OPENED"), "the issue is recorded");
    assert.is(events[0], "NODE_LOST", "a node that's only slow to respond isn't down");

    await stopAll([nodes[1]]);
    await reports("critical no-leader");
    assert.equal(await runHealth(["--data-dir", dataDir]), [8, ["critical no-leader"]]);
  } finally {
    await stopAll(nodes);
  }
  assert.equal(await runHealth(["--data-dir", dataDir]), [8, ["critical stopped"]]);
});

test.run();
