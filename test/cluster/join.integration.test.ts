/** `kron server join` both creates a node and restarts it. */

import { join } from "node:path";
import { is, match } from "uvu/assert";
import { scratchDirectory } from "../bin/command-line.ts";
import { KronProcess } from "../bin/kron-process.ts";
import { freePort } from "../support/free-port.ts";
import { suite } from "../support/suite.ts";
import { token } from "./server-cluster.ts";

const test = suite("kron server join");
const folder = scratchDirectory();
const local = async (): Promise<string> => `127.0.0.1:${await freePort()}`;

/** Runs `kron server …` with the data directory `name` and a free HTTP port. */
async function server(name: string, raft: string, ...words: readonly string[]): Promise<KronProcess> {
  const place = ["--data-dir", join(folder, name), "--http", await local(), "--raft", raft];
  return new KronProcess(["server", ...words, ...place], { env: { KRON_CLUSTER_TOKEN: token } });
}

async function listening(run: KronProcess): Promise<KronProcess> {
  await run.printed(/listening on (.+)\n/);
  return run;
}

async function end(run: KronProcess): Promise<void> {
  run.child.kill("SIGTERM");
  is((await run.ended()).exitCode, 0, run.stderr);
}

async function refusal(run: KronProcess): Promise<string> {
  is.not((await run.ended()).exitCode, 0);
  return run.stderr;
}

test("joins through the first reachable node, and restarts with the same command when none is reachable", async () => {
  const [one, two, nobody] = [await local(), await local(), await local()];
  const first = await listening(await server("one", one, "start"));
  const second = await listening(await server("two", two, "join", nobody, one));
  await end(second);
  await end(first);
  await end(await listening(await server("two", two, "join", nobody, one)));
});

test("rejects a data directory from another cluster", async () => {
  const [one, other] = [await local(), await local()];
  const first = await listening(await server("first", one, "start"));
  await end(await listening(await server("other", other, "start")));
  match(await refusal(await server("other", other, "join", one)), /Cannot join.*belongs to a different cluster/);
  await end(first);
});

test("reports missing or invalid options before sending a request", async () => {
  const run = async (words: readonly string[], env = {}): Promise<string> =>
    refusal(new KronProcess(["server", "join", ...words, "--data-dir", join(folder, "new")], { env }));
  match(await run(["10.0.0.1:7380"]), /requires --raft with an address.*\n.*10\.0\.0\.2:7380/);
  match(await run(["10.0.0.1", "--raft", "10.0.0.2:7380"]), /the node to join to be host:port, got "10\.0\.0\.1"/);
  match(await run(["10.0.0.1:7380", "--raft", "127.0.0.1:0"]), /requires a cluster token/);
  match(await run(["10.0.0.1:7380", "--raft", "0.0.0.0:7380"]), /--raft 0\.0\.0\.0.* --advertise-raft is required/);
  match(await run([]), /[Mm]issing required argument/);
});

test.run();
