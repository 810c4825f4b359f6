/** `pauseAll` over HTTP, from an attached process, through the CLI, and offline. */

import { join } from "node:path";
import { equal, is, match } from "uvu/assert";
import { until } from "../../../scripts/harness/deadline.ts";
import { quiet } from "../../../scripts/harness/quiet.ts";
import { Client, Worker } from "../../../src/client.ts";
import { kronAsync } from "../../bin/kron-process.ts";
import { adminToken, ServerRig } from "../../client/server-rig.ts";
import { listAll } from "../../support/list-all.ts";
import { codeOf, createKron } from "../../support/runtimes.ts";
import { suite } from "../../support/suite.ts";

const test = suite("global pause");
const rig = new ServerRig();
const dataDir = join(rig.directory, "data");
const kron = (...args: string[]) => kronAsync([...args, "--data-dir", dataDir, "--tz", "UTC"]);

test.after(() => rig.dispose());

test("a global pause is visible on every transport, blocks workers, and can be lifted offline", async () => {
  await rig.start();
  using root = new Client(rig.address, { token: adminToken });
  using acme = new Client(rig.address, { token: adminToken, tenant: "acme" });
  const attached = createKron({ dataDir });
  await attached.start({ attach: true });
  const { pause } = await root.pauseAll({ until: new Date("2090-01-01T00:00Z"), reason: "move" });
  const tenantPause = (await attached.tenant("acme").pauseAll()).pause;
  equal(await attached.pauses(), [pause, tenantPause]);
  equal(await acme.pauses(), [pause, tenantPause]);
  equal(await attached.tenant("globex").pauses(), [pause]);
  equal((await acme.resumeAll()).pause, pause);
  is(await codeOf(() => root.pauseAll({ reasons: "" } as object)), "KRON_OPTION_INVALID");
  await acme.enqueue("mail", null, { id: "job" });
  is(
    (await listAll(acme))[0]?.delayedBy,
    'everything is paused until 2090-01-01T00:00:00.000Z: move; no process handles task "mail"',
  );
  const pauseNotice = /everything is paused until 2090-01-01 .*: move/;
  match((await kron("timer", "list")).stderr, pauseNotice);
  match((await kron("runtime", "status")).stdout, pauseNotice);
  await attached.shutdown();
  await rig.stop();
  match((await kron("doctor")).stdout, pauseNotice);
  match((await kron("resume", "--all", "--dry-run")).stdout, /would resume.*\n.*1 during the pause: 1 kept, 0 missed/);
  match((await kron("resume", "--all")).stdout, /^resumed all timers and jobs\n/);
  const usageError = await kron("pause", "job");
  equal([usageError.exitCode, usageError.stderr.includes("kron timer pause job")], [2, true]);
  await rig.start();
  await root.pauseAll();
  const next = new Worker(rig.address, { token: adminToken, id: "next", logger: quiet }).task("mail", () => "sent");
  const polling = next.run();
  await until(async () => (await root.workers()).some(({ isWaiting }) => isWaiting), "the worker is polling");
  is((await root.resumeAll()).runCount, 1);
  is((await acme.jobs.finished("job")).result, "sent");
  await Promise.all([next.shutdown(), polling]);
});

test("overlapping pauseAll() and resumeAll() calls apply in call order", async () => {
  const embedded = createKron();
  await embedded.start();
  await Promise.all([embedded.pauseAll(), embedded.resumeAll()]);
  const afterResume = await embedded.pauses();
  await embedded.pauseAll();
  await Promise.all([embedded.resumeAll(), embedded.pauseAll()]);
  const afterPause = await embedded.pauses();
  await embedded.shutdown();
  equal([afterResume.length, afterPause.length], [0, 1]);
});

test("a pause can't end more than 100 years from now", async () => {
  const embedded = createKron();
  await embedded.start();
  await embedded.schedule("daily", { task: "t", cron: "0 3 * * *", timezone: "Europe/Berlin" });
  is((await embedded.pauseAll({ for: "36500d", dryRun: true })).timerCount, 1);
  is(await codeOf(() => embedded.pauseAll({ until: "9999-12-31T00:00:00Z", dryRun: true })), "KRON_OPTION_INVALID");
  await embedded.shutdown();
});

test("a lone surrogate in a pause's reason is replaced", async () => {
  const embedded = createKron();
  await embedded.start();
  is((await embedded.pauseAll({ reason: "move \ud83d" })).pause?.reason, "move \ufffd");
  await embedded.shutdown();
});

test.run();
