/** A process that dies or hangs is shown as lost, under its own name, and one that shuts down isn't. */

import { equal, match, ok } from "uvu/assert";
import { until } from "../../scripts/harness/deadline.ts";
import { PostgresServer, postgresMissing } from "../../scripts/harness/postgres-server.ts";
import type { RuntimeStatus } from "../../src/contract/results/results.ts";
import { KronProcess, kronAsync } from "../bin/kron-process.ts";
import { adminToken, ServerRig } from "../client/server-rig.ts";
import { clusterSecret } from "../cluster/node-network.ts";
import { allocatePeers } from "../support/modes.ts";
import { NamedApps, namedAppPath, stopProcess } from "../support/named-apps.ts";
import { freshDirectory } from "../support/runtimes.ts";
import { suite } from "../support/suite.ts";

const test = suite("lost processes", 180_000);

async function statusOf(flags: readonly string[]): Promise<RuntimeStatus | undefined> {
  const { exitCode, stdout } = await kronAsync(["runtime", "status", "--json", ...flags]);
  return exitCode === 0 ? (JSON.parse(stdout) as { runtime: RuntimeStatus }).runtime : undefined;
}

/** Waits until the losses are these, newest first. A `!` marks one that's still missing. */
async function expectLosses(flags: readonly string[], expected: string): Promise<void> {
  let actual: string | undefined;
  await until(
    async () => {
      const status = await statusOf(flags);
      actual = status?.lost?.map(({ process, isMissing }) => `${process?.name}${isMissing ? "!" : ""}`).join(" ");
      return actual === expected;
    },
    () => `the losses are "${expected}", not "${actual}"`,
    60_000,
  );
}

test("in a directory, through a takeover, a hang, and a replacement", async () => {
  using apps = new NamedApps();
  const dataDir = freshDirectory();
  const flags = ["--data-dir", dataDir];
  const first = await apps.start("first", { dataDir });
  await apps.start("second", { dataDir });

  await stopProcess(first, "SIGKILL");
  await expectLosses(flags, "first!");
  const { stdout } = await kronAsync(["status", ...flags]);
  equal(
    stdout.match(/ (running|ready|lost) .* \w+ on /g)?.map((line) => line.replace(/^ (\w+) .* (\w+) on $/, "$1 $2")),
    ["running second", "lost first"],
  );
  match((await kronAsync(["task", "list", ...flags])).stdout, /mail +second on /);

  await stopProcess(await apps.start("polite", { dataDir }), "SIGTERM");
  const idle = await apps.start("idle", { dataDir });
  idle.kill("SIGSTOP");
  await expectLosses(flags, "idle! first!");

  idle.kill("SIGCONT");
  await apps.start("first", { dataDir });
  await expectLosses(flags, "idle first");
});

test("in a directory, a leader that shuts down doesn't lose the others", async () => {
  using apps = new NamedApps();
  const dataDir = freshDirectory();
  const first = await apps.start("first", { dataDir });
  const second = await apps.start("second", { dataDir });

  await stopProcess(first, "SIGTERM");
  await expectLosses(["--data-dir", dataDir], "");
  await Promise.all([await apps.start("third", { dataDir }), second].map((child) => stopProcess(child, "SIGTERM")));
  await apps.start("fourth", { dataDir });
  await expectLosses(["--data-dir", dataDir], "");
});

test("under a supervisor, which replaces it", async () => {
  const flags = ["--data-dir", freshDirectory()];
  const supervisor = new KronProcess(["supervise", ...flags, namedAppPath, "{}"], {
    env: { KRON_PROCESS_NAME: "web" },
  });
  try {
    await supervisor.waitForStdout(/ready/);
    equal((await kronAsync(["reload", ...flags])).exitCode, 0);
    const pid = (await statusOf(flags))?.apps[0]?.pid;
    ok(pid);
    process.kill(pid, "SIGKILL");
    await expectLosses(flags, "web");
  } finally {
    await stopProcess(supervisor.child, "SIGTERM");
  }
});

test("a remote worker, which also takes KRON_QUEUES", async () => {
  using apps = new NamedApps();
  const rig = new ServerRig();
  await rig.start();
  try {
    const flags = ["--data-dir", `${rig.directory}/data`];
    const options = { url: `http://${rig.address}`, token: adminToken };
    await stopProcess(await apps.start("polite", options), "SIGTERM");
    const worker = await apps.start("mailer", options, { KRON_QUEUES: "mail" });
    const { queues } = JSON.parse((await kronAsync(["queue", "list", "--json", ...flags])).stdout);
    equal(
      queues.map(({ name, processCount }: { name: string; processCount: number }) => `${name} ${processCount}`),
      ["mail 1", "video 0"],
    );

    await stopProcess(worker, "SIGKILL");
    await expectLosses(flags, "mailer!");
  } finally {
    await rig.dispose();
  }
});

test("not a worker that shut down while its server was down", async () => {
  using apps = new NamedApps();
  const rig = new ServerRig();
  await rig.start();
  try {
    const options = { url: `http://${rig.address}`, token: adminToken };
    const polite = await apps.start("polite", options);
    await rig.stop();
    await stopProcess(polite, "SIGTERM");
    await rig.start();

    // This one's lease ends later.
    await stopProcess(await apps.start("killed", options), "SIGKILL");
    await expectLosses(["--data-dir", `${rig.directory}/data`], "killed!");
  } finally {
    await rig.dispose();
  }
});

test("in a cluster, whichever node leads, but not after they have all shut down", async () => {
  using apps = new NamedApps();
  const peers = await allocatePeers("n1", "n2", "n3");
  const members = Object.keys(peers).map((id) => ({ id, dataDir: freshDirectory() }));
  const startAll = () =>
    Promise.all(
      members.map(async ({ id, dataDir }) => {
        return { id, dataDir, child: await apps.start(id, { dataDir, cluster: { id, peers, secret: clusterSecret } }) };
      }),
    );

  await Promise.all((await startAll()).map(({ child }) => stopProcess(child, "SIGTERM")));
  const nodes = await startAll();
  const { cluster } = (await statusOf(["--data-dir", nodes[0]?.dataDir ?? ""])) ?? {};
  const leaderName = cluster?.nodes.find(({ role }) => role === "leader")?.name;
  const [leader, other] = [nodes.find(({ id }) => id === leaderName), nodes.find(({ id }) => id !== leaderName)];
  ok(leader && other);

  await stopProcess(leader.child, "SIGKILL");
  await expectLosses(["--data-dir", other.dataDir], `${leader.id}!`);
});

test.skipRest(postgresMissing);

test("on PostgreSQL, as the leader or not", async () => {
  const server = await PostgresServer.start("fsync=off");
  try {
    using apps = new NamedApps();
    const [options, flags] = [{ store: server.url }, ["--store", server.url]];
    const leader = await apps.start("leader", options);
    const [follower] = await Promise.all([apps.start("follower", options), apps.start("survivor", options)]);

    await stopProcess(follower, "SIGKILL");
    await expectLosses(flags, "follower!");
    await stopProcess(leader, "SIGKILL");
    await expectLosses(flags, "leader! follower!");
  } finally {
    await server.remove();
  }
});

test.run();
