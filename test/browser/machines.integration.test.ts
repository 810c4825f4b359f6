/** What the dashboard says about two supervisors on one store, compared with what the engine knows. */

import * as assert from "uvu/assert";
import { until } from "../../scripts/harness/deadline.ts";
import { PostgresServer, postgresMissing } from "../../scripts/harness/postgres-server.ts";
import type { RuntimeStatus } from "../../src/contract/results/results.ts";
import type { KronProcess } from "../bin/kron-process.ts";
import { Machine, newStore } from "../host/services/machines.ts";
import { suite } from "../support/suite.ts";
import { inBrowser } from "./browser-suite.ts";
import type { PageRig } from "./page-rig.ts";

const machinesSuite = suite("the dashboard on two machines", 400_000);
machinesSuite.skipRest(postgresMissing);
const test = inBrowser(machinesSuite);

const app = `import { kron } from "kron-scheduler";
kron.task("report", ({ signal }) => new Promise((resolve) => signal.addEventListener("abort", resolve)));
await kron.start();
console.log("pid", process.pid);`;

const liveClaims = /\bhealthy|\bLive\b|\bNormal\b|No issues|(is|are|\d) running|\bready\b|\bIdle\b/;

/** A machine that runs the app under a supervisor. */
class Web extends Machine {
  #supervisor: KronProcess | undefined;

  async boot(): Promise<void> {
    this.write("shop.js", app);
    this.#supervisor = this.start(["supervise", "shop.js"], { KRON_PROCESS_NAME: "shop" });
    await this.#supervisor.waitForStdout(/pid \d+\n/);
  }

  /** Signals the supervisor and its latest instance. */
  signal(signal: NodeJS.Signals): void {
    const [, pid] = [...String(this.#supervisor?.stdout).matchAll(/pid (\d+)\n/g)].at(-1) ?? [];
    this.#supervisor?.child.kill(signal);
    process.kill(Number(pid), signal);
  }

  async status(): Promise<RuntimeStatus | undefined> {
    const { exitCode, stdout } = await this.run(["runtime", "status", "--json"]);
    return exitCode === 0 ? JSON.parse(stdout).runtime : undefined;
  }
}

/** Waits until the engine, `kron status`, and the Processes screen all have just this machine as lost. */
async function expectLost(rig: PageRig, asker: Web, host: string): Promise<void> {
  const missingHosts = async () =>
    (await asker.status())?.lost?.flatMap(({ isMissing, process }) => (isMissing ? process?.host : []));
  await until(async () => String(await missingHosts()) === host, `only ${host} is lost`, 90_000);
  assert.equal((await asker.run(["status"])).stdout.match(/(?<= lost .* shop on )\S+/g), [host]);

  await rig.waitForText("2 processes: 1 ready, 1 lost.");
  const lostRows = rig.page.getByRole("table", { name: "Processes" }).getByRole("row", { name: "lost" });
  await lostRows.getByText(`shop on ${host}`).waitFor();
}

test("names the machine that's down, and only says that Kron isn't running once it has stopped", async (rig) => {
  const database = await PostgresServer.start("fsync=off");
  try {
    const store = newStore(database.url);
    await using web1 = new Web("web-1", store);
    await using web2 = new Web("web-2", store);
    await using laptop = new Web("laptop", store);
    await web1.boot();
    await web2.boot();
    await laptop.run(["timer", "add", "nightly", "--every", "1d", "--task", "report"]);

    const link = (await laptop.start(["ui"]).waitForStdout(/Dashboard: (\S+)\n/)) ?? "";
    const open = (route: string) => rig.open(`${new URL(link).origin}/#/${route}`);
    await rig.open(link);
    await rig.waitForText("No issues.");
    const falseClaims = await rig.watchFor(/Kron isn't running|No processes are running/);

    // The leader's machine is reloaded.
    const alarms = await rig.watchFor(/Kron isn't running|Kron has no leader|needs? attention|Offline/);
    assert.is((await web1.run(["reload"])).exitCode, 0);
    await until(async () => (await laptop.status())?.apps.length === 2, "both machines have attached");
    await rig.waitForText("No issues.");
    assert.equal(await alarms(), []);

    // The leader's machine loses its power, so nothing closes its connections.
    await open("processes");
    await rig.waitForText("2 processes, all healthy.");
    const leaderHost = String((await laptop.status())?.process?.host);
    const [leader, other, otherHost] = leaderHost === "web-1" ? [web1, web2, "web-2"] : [web2, web1, "web-1"];
    leader.signal("SIGSTOP");
    try {
      await rig.waitForText("No leader.");
      assert.equal(await rig.findLines(liveClaims), []);
    } finally {
      leader.signal("SIGKILL");
    }
    await expectLost(rig, laptop, leaderHost);

    assert.is((await other.run(["reload"])).exitCode, 0);
    await expectLost(rig, laptop, leaderHost);

    // Both machines are down, and only the first comes back.
    other.signal("SIGKILL");
    await rig.waitForText("No leader.");
    await leader.boot();
    await expectLost(rig, laptop, otherHost);
    await rig.assertUsable();

    await laptop.run(["enqueue", "report"]);
    await open("queue/report");
    await rig.waitForText("1 job is running.");
    await rig.waitForText(`shop on ${leaderHost}`);
    await database.stop("SIGQUIT");
    await rig.waitForText("Can't reach the database since");
    assert.equal(await rig.findLines(liveClaims), []);

    await database.restart();
    await rig.waitForText("Live");
    await laptop.run(["queue", "pause", "report"]);
    assert.equal(await falseClaims(), []);

    await leader.run(["runtime", "shutdown", "--drain", "0s"]);
    await rig.waitForText("Kron isn't running.");
  } finally {
    await database.remove();
  }
});

machinesSuite.run();
