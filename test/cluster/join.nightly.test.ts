/** `kron cluster join` both creates a node and restarts it. */

import { rmSync } from "node:fs";
import { join } from "node:path";
import { is, match } from "uvu/assert";
import { until } from "../../scripts/harness/deadline.ts";
import { freePort } from "../../scripts/harness/free-port.ts";
import { scratchDirectory } from "../bin/command-line.ts";
import { KronProcess } from "../bin/kron-process.ts";
import { suite } from "../support/suite.ts";
import { addTimer, type ServerProcess, startCluster, token, waitForTimer, waitForVoters } from "./server-cluster.ts";

const test = suite("kron cluster join");
const directory = scratchDirectory();
const freeAddress = async (): Promise<string> => `127.0.0.1:${await freePort()}`;

/** Runs `kron server …` with the data directory `name` and a free HTTP port. */
async function server(name: string, raft: string, ...args: readonly string[]): Promise<KronProcess> {
  const locationArgs = ["--data-dir", join(directory, name), "--http", await freeAddress(), "--raft", raft];
  return new KronProcess(["server", ...args, ...locationArgs], { env: { KRON_CLUSTER_TOKEN: token } });
}

async function listening(run: KronProcess): Promise<KronProcess> {
  await run.waitForStdout(/listening on (.+)\n/);
  return run;
}

async function stop(run: KronProcess): Promise<void> {
  run.child.kill("SIGTERM");
  is((await run.exited()).exitCode, 0, run.stderr);
}

async function stderrOfFailure(run: KronProcess): Promise<string> {
  is.not((await run.exited()).exitCode, 0);
  return run.stderr;
}

test("joins through the first reachable node, and restarts with the same command when none is reachable", async () => {
  const [firstAddress, secondAddress, unreachable] = [await freeAddress(), await freeAddress(), await freeAddress()];
  const first = await listening(await server("one", firstAddress, "start"));
  const second = await listening(await server("two", secondAddress, "join", unreachable, firstAddress));
  await stop(second);
  await stop(first);
  await stop(await listening(await server("two", secondAddress, "join", unreachable, firstAddress)));
});

test("the first node rejoins after losing its disk, instead of creating a second cluster", async () => {
  const nodes = await startCluster();
  const [first] = nodes as [ServerProcess];
  await addTimer(nodes, "water");
  await first.kill();
  rmSync(first.dataDir, { recursive: true });
  await first.restart();
  await waitForTimer(first, "water");
  await waitForVoters(nodes);
  for (const node of nodes) await node.kill();
});

test("rejects a data directory from another cluster", async () => {
  const [firstAddress, otherAddress] = [await freeAddress(), await freeAddress()];
  const first = await listening(await server("first", firstAddress, "start"));
  await stop(await listening(await server("other", otherAddress, "start")));
  match(
    await stderrOfFailure(await server("other", otherAddress, "join", firstAddress)),
    /Cannot join.*belongs to a different cluster/,
  );
  await stop(first);
});

test("reports missing or invalid options before sending a request", async () => {
  const run = async (args: readonly string[], env = {}): Promise<string> =>
    stderrOfFailure(new KronProcess(["server", "join", ...args, "--data-dir", join(directory, "new")], { env }));
  match(await run(["10.0.0.1:7380"]), /requires --raft with an address.*\n.*10\.0\.0\.2:7380/);
  match(await run(["10.0.0.1", "--raft", "10.0.0.2:7380"]), /the node to join to be host:port, got "10\.0\.0\.1"/);
  match(await run(["10.0.0.1:7380", "--raft", "127.0.0.1:0"]), /requires a cluster token/);
  match(await run(["10.0.0.1:7380", "--raft", "0.0.0.0:7380"]), /--raft 0\.0\.0\.0.* --advertise-raft is required/);
  match(await run([]), /[Mm]issing required argument/);
});

test("a node that other machines can reach only creates a cluster with --bootstrap", async () => {
  const args = ["lan", await freeAddress(), "start", "--advertise-raft", "192.0.2.1:7380"] as const;
  const waiting = await server(...args);
  await until(() => waiting.stderr.includes("--bootstrap"), "the node says what it's waiting for");
  waiting.child.kill("SIGTERM");
  await waiting.exited();

  await stop(await listening(await server(...args, "--bootstrap")));
  await stop(await listening(await server(...args)));
});

test.run();
