/** Raft nodes over real sockets: joining, replication, leadership transfer, and rejected connections. */

import { rejects } from "node:assert/strict";
import { rmSync } from "node:fs";
import { connect } from "node:net";
import { join } from "node:path";
import { equal, is, ok, throws } from "uvu/assert";
import { until } from "../../scripts/harness/deadline.ts";
import { createMessage } from "../../src/raft/core/message.ts";
import { entryOf } from "../journal/harness.ts";
import { suite } from "../support/suite.ts";
import { TcpNode } from "./tcp-rig.ts";

const test = suite("cluster over TCP");

const addressOf = (node: TcpNode): string => node.log.address;
const entries = Array.from({ length: 500 }, (_, index) => entryOf(index + 1, 50));

async function startThreeNodes(): Promise<TcpNode[]> {
  const first = await TcpNode.start();
  await until(() => first.isLeading, "the first node is the leader");
  const second = await TcpNode.start({ join: [addressOf(first)] });
  // A node can join through a follower, which redirects it to the leader.
  const third = await TcpNode.start({ join: [addressOf(second)] });
  await until(() => first.log.membership.members.confState.voters.length === 3, "all nodes are voters");
  return [first, second, third];
}

test("nodes join, become voters, replicate entries, and continue after the first leader leaves", async () => {
  const nodes = await startThreeNodes();
  const [first, second, third] = nodes as [TcpNode, TcpNode, TcpNode];
  for (const entry of entries) first.log.propose(entry);
  await until(() => nodes.every(({ lastEntry }) => lastEntry?.[1]?.[1] === 500), "every node has all the entries");
  is(second.committedCount, first.committedCount);
  is(await first.log.membership.transferLeadership(third.journal.identity.id), 3);
  await until(() => third.isLeading, "node 3 leads");
  await third.log.membership.remove(1);
  await until(() => second.log.membership.members.confState.voters.length === 2, "node 1 has left");
  await first.remove();
  third.log.propose(entryOf(501));
  await until(() => second.lastEntry?.[1]?.[1] === 501, "the remaining nodes commit an entry");
  for (const node of [second, third]) await node.remove();
});

test("followers connect to each other while the leader is still up", async () => {
  const nodes = await startThreeNodes();
  const isFullyConnected = ({ log }: TcpNode): boolean =>
    log.view().nodes.length === 3 && log.view().nodes.every(({ isUp }) => isUp);
  await until(() => nodes.every(isFullyConnected), "every pair of nodes is connected");
  for (const { log, journal } of nodes)
    log.handleRequests("cluster.missing", async (params) => [params, journal.identity.id]);
  const responses = await until(async () => {
    const collected = await nodes[1]?.log.broadcast("cluster.missing", "here");
    return collected?.size === 3 ? collected : undefined;
  }, "all nodes respond");
  for (const id of [1, 2, 3]) equal(responses.get(id), ["here", id]);
  for (const node of nodes) await node.remove();
});

test("a node that discovers it has lost entries fails instead of just dropping the connection", async () => {
  const [first, second, third] = (await startThreeNodes()) as [TcpNode, TcpNode, TcpNode];
  const { term } = second.log.membership.status;
  // A leader only sends a commit index that this node has acknowledged, so the node must have lost entries.
  second.log.receive([createMessage({ type: "MsgHeartbeat", from: 1, to: 2, term: term + 1, commit: 1_000_000 })]);
  is(second.failure?.code, "KRON_JOURNAL_CORRUPT");
  throws(() => third.log.receive([createMessage({ type: "MsgHup", from: 1, to: 3 })]), /local-only message/);
  is(third.failure, undefined);
  for (const node of [first, second, third]) await node.remove();
});

test("a node that lost its files can't rejoin with its old ID", async () => {
  const nodes = await startThreeNodes();
  const [first, second, third] = nodes as [TcpNode, TcpNode, TcpNode];
  const address = addressOf(third);
  await third.stop();
  // Recreate the directory with the same node ID, but without the votes and entries that the node had persisted.
  const { createReplica } = await import("../../src/journal/replica/replica.ts");
  const { nodeDisk } = await import("../../src/disk/node-disk.ts");
  const wiped = join(third.directory, "wiped");
  createReplica(wiped, { disk: nodeDisk }, { ...third.journal.identity, incarnation: new Uint8Array(16).fill(9) });
  const rejoined = await TcpNode.start({ directory: wiped, address, join: [addressOf(first)] });
  await until(() => rejoined.replacedBy !== undefined, "the node learns that it was replaced");
  equal([rejoined.replacedBy?.code, second.replacedBy], ["KRON_NODE_REPLACED", undefined]);
  await rejoined.stop();
  rmSync(third.directory, { recursive: true });
  for (const node of [first, second]) await node.remove();
});

test("membership changes preserve a quorum when a node repeatedly loses its disk", async () => {
  const [first, second, third] = (await startThreeNodes()) as [TcpNode, TcpNode, TcpNode];
  const address = addressOf(third);
  const { membership } = first.log;
  let last = third;
  for (const number of [4, 5]) {
    await last.remove();
    const removal = membership.remove(2);
    // A message from the dead node may arrive late.
    const { term } = membership.status;
    first.log.receive([createMessage({ type: "MsgHeartbeatResp", from: number - 1, to: 1, term })]);
    await rejects(removal, { code: "KRON_CONFLICT", message: /with node \d down/ });
    // A new directory at the same address joins as a new node and replaces the old one.
    last = await TcpNode.start({ address, join: [addressOf(first)] });
    await until(() => membership.members.confState.voters.includes(number), `node ${number} is a voter`);
    equal(membership.members.confState.voters, [1, 2, number]);
  }
  for (const node of [last, second, first]) await node.remove();
});

test("a rejected removal identifies nodes by name, which may not match their numbers", async () => {
  const n1 = await TcpNode.start({ name: "n1" });
  await until(() => n1.isLeading, "n1 is the leader");
  const n3 = await TcpNode.start({ name: "n3", join: [addressOf(n1)] });
  const n2 = await TcpNode.start({ name: "n2", join: [addressOf(n1)] });
  const { membership } = n1.log;
  await until(() => membership.members.confState.voters.length === 3, "all nodes are voters");
  await n3.remove();
  try {
    await rejects(membership.remove(3), { code: "KRON_CONFLICT", message: /n2.*n3/, hint: /n3/ });
  } finally {
    for (const node of [n2, n1]) await node.remove();
  }
});

test("rejects connections with the wrong key or the wrong protocol", async () => {
  const first = await TcpNode.start();
  await until(() => first.isLeading, "the first node is the leader");
  const key = new Uint8Array(32).fill(1);
  await rejects(TcpNode.start({ join: [addressOf(first)], key }), { code: "KRON_UNAUTHORIZED" });
  await rejects(TcpNode.start({ key: new Uint8Array(8) }), { code: "KRON_OPTION_INVALID" });
  const [host = "", port = ""] = addressOf(first).split(":");
  const response = await new Promise<string>((resolve) => {
    const socket = connect(Number(port), host, () =>
      socket.write("GET / HTTP/1.1\r\nHost: somebody\r\n\r\n".repeat(4)),
    );
    const chunks: Buffer[] = [];
    socket.on("data", (chunk: Buffer) => chunks.push(chunk));
    socket.on("error", () => undefined);
    socket.on("close", () => resolve(Buffer.concat(chunks).toString("latin1")));
  });
  is(response, "", "the node sends no response");
  ok(first.isLeading);
  await first.remove();
});

test.run();
