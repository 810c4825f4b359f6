/** TLS between cluster nodes. A server with no certificate, or one from another CA, is rejected, and both sides log the reason. */

import { is, match } from "uvu/assert";
import { scratchDirectory } from "../bin/command-line.ts";
import { KronProcess, kronAsync } from "../bin/kron-process.ts";
import { until } from "../support/deadline.ts";
import { freePort } from "../support/free-port.ts";
import { suite } from "../support/suite.ts";
import { repositoryPath } from "../tooling/source-files.ts";
import { token } from "./server-cluster.ts";

const test = suite("cluster node certificates");
const pem = (name: string): string => repositoryPath(`test/data/node-tls/${name}.pem`);

interface StartedNode {
  readonly run: KronProcess;
  readonly raft: string;
  readonly dataDir: string;
}

async function start(certificate: string | undefined, join?: string): Promise<StartedNode> {
  const [http, raft] = [`127.0.0.1:${await freePort()}`, `127.0.0.1:${await freePort()}`];
  const dataDir = scratchDirectory();
  const tlsArgs =
    certificate === undefined
      ? []
      : ["--raft-cert", pem(certificate), "--raft-key", pem(`${certificate}.key`), "--raft-ca", pem("ca")];
  const run = new KronProcess([
    ...["server", "start", "--data-dir", dataDir, "--cluster-token", token, "--http", http, "--raft", raft],
    ...(join === undefined ? [] : ["--join", join]),
    ...tlsArgs,
  ]);
  return { run, raft, dataDir };
}

async function stderrOfFailedJoin(certificate: string | undefined, join: string): Promise<string> {
  const { run } = await start(certificate, join);
  is.not((await run.exited()).exitCode, 0);
  return run.stderr;
}

test("nodes with the same CA form a cluster, and other nodes are rejected with a reason on both sides", async () => {
  const first = await start("nodes");
  await first.run.waitForStdout(/listening on (.+)\n/);
  const second = await start("any", first.raft);
  await second.run.waitForStdout(/listening on (.+)\n/);
  await until(async () => {
    const { stdout } = await kronAsync(["cluster", "status", "--data-dir", first.dataDir]);
    return /voter/.test(stdout) || undefined;
  }, "both nodes are voters");

  match(await stderrOfFailedJoin("stranger", first.raft), /isn't valid for the cluster's CA/);
  await first.run.waitForStderr(/isn't valid for the cluster's CA.*Rejected a connection/);
  match(await stderrOfFailedJoin(undefined, first.raft), /TLS handshake with \S+ failed/);

  const withoutCertificate = await start(undefined);
  await withoutCertificate.run.waitForStdout(/listening on (.+)\n/);
  match(await stderrOfFailedJoin("any", withoutCertificate.raft), /TLS handshake with \S+ failed/);
  await withoutCertificate.run.waitForStderr(/Rejected a connection/);

  for (const { run } of [second, first, withoutCertificate]) {
    run.child.kill("SIGTERM");
    is((await run.exited()).exitCode, 0, run.stderr);
  }
});

test.run();
