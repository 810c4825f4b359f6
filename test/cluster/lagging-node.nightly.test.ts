/** A node that falls behind the compacted journal catches up from a snapshot, without restarting its process. */

import { is, ok } from "uvu/assert";
import { until } from "../../scripts/harness/deadline.ts";
import { suite } from "../support/suite.ts";
import { addTimer, leaderOf, type ServerProcess, startCluster, waitForTimer } from "./server-cluster.ts";

const test = suite("lagging nodes", 150_000);
const payload = "x".repeat(200_000);

let nodes: readonly ServerProcess[] = [];

test.before(async () => {
  nodes = await startCluster();
});

test("a node restarted after a long outage restores the quorum and fetches a snapshot from the only other node", async () => {
  const lagging = await followerOf(nodes);
  await lagging.kill();
  await leaveBehind("stopped", lagging);
  const others = nodes.filter((node) => node !== lagging);
  const lost = await followerOf(others);
  await lost.kill();
  await lagging.restart();
  const polling = new AbortController();
  const errorCodes = collectReadinessErrors(lagging, polling.signal);
  const remaining = nodes.filter((node) => node !== lost);
  await addTimer(remaining, "again");
  // The node fetches one snapshot, then reopens its data directory.
  await lagging.process.waitForStderr(/too far behind(.|\n)*Server is listening again/);
  polling.abort();
  ok((await errorCodes).has("KRON_NODE_BEHIND"), "/readyz reports the lag while the node reopens its directory");
  await checkCaughtUp("stopped", lagging);
  await lost.restart();
  await checkCaughtUp("stopped", lost);
});

test("a node that was suspended catches up without a restart", async () => {
  const lagging = await followerOf(nodes);
  // The previous test may have made the same process reopen its directory.
  lagging.process.stderr = "";
  lagging.process.child.kill("SIGSTOP");
  try {
    await leaveBehind("suspended", lagging);
  } finally {
    lagging.process.child.kill("SIGCONT");
  }
  // The node may not need a snapshot, because the entries could still be in its socket buffers.
  await checkCaughtUp("suspended", lagging);
});

test.after(async () => {
  for (const node of nodes) {
    node.client.close();
    await node.kill();
  }
});

async function followerOf(candidates: readonly ServerProcess[]): Promise<ServerProcess> {
  const leader = await leaderOf(candidates);
  const [follower] = candidates.filter((node) => node !== leader);
  ok(follower !== undefined);
  return follower;
}

/** Writes and compacts enough entries that `lagging` can no longer catch up from the other nodes' journals. */
async function leaveBehind(name: string, lagging: ServerProcess): Promise<void> {
  const others = nodes.filter((node) => node !== lagging);
  for (let number = 0; number < 20; number += 1) await addTimer(others, `${name}-${number}`, payload);
  await until(async () => {
    return (await nodesSeenBy(await leaderOf(others))).some(({ health }) => health === "unresponsive");
  }, "the leader reports the node as unresponsive");
  await others[0]?.compactWithNodeDown();
}

/** Polls `/readyz` until `signal` aborts, and returns the error codes from its 503 responses. */
async function collectReadinessErrors({ url }: ServerProcess, signal: AbortSignal): Promise<ReadonlySet<unknown>> {
  const codes = new Set<unknown>();
  while (!signal.aborted) {
    const response = await fetch(`${url}/readyz`).catch(() => undefined);
    if (response?.status === 503) codes.add(((await response.json()) as { code?: unknown }).code);
  }
  return codes;
}

async function nodesSeenBy(leader: ServerProcess): Promise<readonly { id: number; health: string; lag: number }[]> {
  const { cluster } = (await leader.command("cluster", "status")) as {
    readonly cluster: { readonly nodes: readonly { id: number; health: string; lag: number }[] };
  };
  return cluster.nodes;
}

async function checkCaughtUp(name: string, node: ServerProcess): Promise<void> {
  await waitForTimer(node, `${name}-19`);
  await waitForTimer(node, `${name}-0`);
  await until(async () => {
    const { cluster } = (await node.command("cluster", "status")) as { cluster: { nodeId: number } };
    const views = await nodesSeenBy(await leaderOf(nodes));
    return views.some(({ id, health, lag }) => id === cluster.nodeId && health === "ok" && lag === 0) || undefined;
  }, "the node is healthy and has no lag");
  ok(
    (node.process.stderr.match(/Server is listening again/g)?.length ?? 0) <= 1,
    "the node reopened its directory at most once",
  );
  is(node.process.child.exitCode, null);
}

test.run();
