/** Three nodes over real sockets: joining, replicating, handing over, and refused connections. */

import { rejects } from "node:assert/strict";
import { readFileSync, rmSync } from "node:fs";
import { connect } from "node:net";
import { join } from "node:path";
import { equal, is, ok, throws } from "uvu/assert";
import { messageOf } from "../../src/raft/core/message.ts";
import { entryOf } from "../journal/harness.ts";
import { until } from "../support/deadline.ts";
import { suite } from "../support/suite.ts";
import { TcpNode } from "./tcp-rig.ts";

const test = suite("cluster over TCP");

const addressOf = (node: TcpNode): string => node.log.address;
const entries = Array.from({ length: 500 }, (_, at) => entryOf(at + 1, 50));

async function threeNodes(): Promise<TcpNode[]> {
  const first = await TcpNode.start();
  await until(() => first.isLeading, "the founder leads");
  const second = await TcpNode.start({ join: [addressOf(first)] });
  // Any node will do to join by: this one sends on to the leader.
  const third = await TcpNode.start({ join: [addressOf(second)] });
  await until(() => first.log.membership.members.confState.voters.length === 3, "all have a vote");
  return [first, second, third];
}

test("nodes join, get a vote once they have caught up, replicate, and one takes over when the leader leaves", async () => {
  const nodes = await threeNodes();
  const [first, second, third] = nodes as [TcpNode, TcpNode, TcpNode];
  for (const entry of entries) first.log.propose(entry);
  await until(() => nodes.every(({ lastEntry }) => lastEntry?.[1]?.[1] === 500), "all have all entries");
  is(second.committedCount, first.committedCount);
  is(await first.log.membership.handOver(third.journal.identity.id), 3);
  await until(() => third.isLeading, "node 3 leads");
  await third.log.membership.remove(1);
  await until(() => second.log.membership.members.confState.voters.length === 2, "node 1 has left");
  await first.remove();
  third.log.propose(entryOf(501));
  await until(() => second.lastEntry?.[1]?.[1] === 501, "two nodes continue");
  for (const node of [second, third]) await node.remove();
});

test("followers reach each other before the leader that they have in common is lost", async () => {
  const nodes = await threeNodes();
  const isReached = ({ log }: TcpNode): boolean =>
    log.view().nodes.length === 3 && log.view().nodes.every(({ isUp }) => isUp);
  await until(() => nodes.every(isReached), "each node has a connection to each other one");
  for (const { log, journal } of nodes)
    log.answerRequests("cluster.missing", async (params) => [params, journal.identity.id]);
  const answers = await until(async () => {
    const found = await nodes[1]?.log.askNodes("cluster.missing", "here");
    return found?.size === 3 ? found : undefined;
  }, "each node answers any other");
  for (const id of [1, 2, 3]) equal(answers.get(id), ["here", id]);
  for (const node of nodes) await node.remove();
});

test("a node that learns that it has lost entries ends, not only the connection", async () => {
  const [first, second, third] = (await threeNodes()) as [TcpNode, TcpNode, TcpNode];
  const { term } = second.log.membership.status;
  // The leader only says so of entries that this node had confirmed.
  second.log.receive([messageOf({ type: "MsgHeartbeat", from: 1, to: 2, term: term + 1, commit: 1_000_000 })]);
  is(second.failure?.code, "KRON_JOURNAL_CORRUPT");
  throws(() => third.log.receive([messageOf({ type: "MsgHup", from: 1, to: 3 })]), /local-only message/);
  is(third.failure, undefined);
  for (const node of [first, second, third]) await node.remove();
});

test("a node that lost its files cannot return with its old number", async () => {
  const nodes = await threeNodes();
  const [first, second, third] = nodes as [TcpNode, TcpNode, TcpNode];
  const address = addressOf(third);
  await third.stop();
  // Its directory is created again with the old number, so its earlier promises are unknown.
  const { createReplica } = await import("../../src/journal/replica/replica.ts");
  const { nodeDisk } = await import("../../src/journal/fs/node-disk.ts");
  const wiped = join(third.directory, "wiped");
  createReplica(wiped, { disk: nodeDisk }, { ...third.journal.identity, incarnation: new Uint8Array(16).fill(9) });
  const back = await TcpNode.start({ directory: wiped, address, join: [addressOf(first)] });
  await until(() => back.replacedBy !== undefined, "it is told");
  equal([back.replacedBy?.code, second.replacedBy], ["KRON_NODE_REPLACED", undefined]);
  await back.stop();
  rmSync(third.directory, { recursive: true });
  for (const node of [first, second]) await node.remove();
});

test("no change leaves the cluster without a majority, however often a node loses its disk", async () => {
  const [first, second, third] = (await threeNodes()) as [TcpNode, TcpNode, TcpNode];
  const address = addressOf(third);
  const { membership } = first.log;
  let last = third;
  for (const number of [4, 5]) {
    await last.remove();
    const removal = membership.remove(2);
    // What a node had said before it ended may arrive late.
    const { term } = membership.status;
    first.log.receive([messageOf({ type: "MsgHeartbeatResp", from: number - 1, to: 1, term })]);
    await rejects(removal, { code: "KRON_CONFLICT", message: /with node \d down/ });
    // A new directory at the old address is a new node in the place of the old one.
    last = await TcpNode.start({ address, join: [addressOf(first)] });
    await until(() => membership.members.confState.voters.includes(number), `node ${number} has a vote`);
    equal(membership.members.confState.voters, [1, 2, number]);
  }
  for (const node of [last, second, first]) await node.remove();
});

test("with certificates a node is let in under the number that its own names, and no other", async () => {
  const pem = (name: string): Buffer => readFileSync(join("test", "data", "node-tls", `${name}.pem`));
  const tlsOf = (name: string) => {
    const options = { ca: pem("ca"), cert: pem(name), key: pem(`${name}.key`) };
    return () => options;
  };
  const first = await TcpNode.start({ tls: tlsOf("nodes") });
  await until(() => first.isLeading, "it leads");
  const joined = await TcpNode.start({ join: [addressOf(first)], tls: tlsOf("nodes") });
  await until(() => first.log.membership.members.confState.voters.length === 2, "node 2 has a vote");
  // Admitted as number 3, which its certificate does not name: it hears nothing and cannot say anything.
  let certificate = tlsOf("other");
  const wrong = await TcpNode.start({ join: [addressOf(first)], tls: () => certificate() });
  await until(() => first.log.membership.members.nodes.size === 3, "it is listed");
  const isThere = (): boolean => {
    // A change of leader, as on a busy machine, may lose a proposal.
    [first, joined].find(({ isLeading }) => isLeading)?.log.propose(entryOf(1));
    return joined.lastEntry?.[1]?.[1] === 1;
  };
  await until(isThere, "node 2 has the entry");
  is(wrong.committedCount, 0);
  certificate = tlsOf("any");
  await until(() => wrong.lastEntry?.[1]?.[1] === 1, "with a renewed certificate node 3 has it too");
  await rejects(TcpNode.start({ join: [addressOf(first)] }), "without a certificate there is no connection at all");
  for (const node of [wrong, joined, first]) await node.remove();
});

test("connections with another key, of another cluster, or with invalid frames are refused", async () => {
  const first = await TcpNode.start();
  await until(() => first.isLeading, "it leads");
  const key = new Uint8Array(32).fill(1);
  await rejects(TcpNode.start({ join: [addressOf(first)], key }), { code: "KRON_UNAUTHORIZED" });
  await rejects(TcpNode.start({ key: new Uint8Array(8) }), { code: "KRON_OPTION_INVALID" });
  const [host = "", port = ""] = addressOf(first).split(":");
  const answer = await new Promise<string>((resolve) => {
    const socket = connect(Number(port), host, () =>
      socket.write("GET / HTTP/1.1\r\nHost: somebody\r\n\r\n".repeat(4)),
    );
    const chunks: Buffer[] = [];
    socket.on("data", (chunk: Buffer) => chunks.push(chunk));
    socket.on("error", () => undefined);
    socket.on("close", () => resolve(Buffer.concat(chunks).toString("latin1")));
  });
  is(answer, "", "and nothing is said to them");
  ok(first.isLeading);
  await first.remove();
});

test.run();
