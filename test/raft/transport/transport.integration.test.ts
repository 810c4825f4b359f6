/**
 * Tests the transport over real sockets, including rejected connections and interrupted, corrupt, or truncated snapshot
 * transfers.
 */

import { rejects } from "node:assert/strict";
import { createHash } from "node:crypto";
import { connect, createServer, type Socket } from "node:net";
import { equal, is, ok } from "uvu/assert";
import { until } from "../../../scripts/harness/deadline.ts";
import { freePort } from "../../../scripts/harness/free-port.ts";
import type { KronError } from "../../../src/primitives/errors.ts";
import { createMessage, type Message } from "../../../src/raft/core/message.ts";
import { initialMembers, type Member, type Members } from "../../../src/raft/log/members.ts";
import { maxAuthenticatedBodyBytes } from "../../../src/raft/transport/frame-socket.ts";
import { fetchFile, fetchSnapshot, type SnapshotFile } from "../../../src/raft/transport/snapshot-transfer.ts";
import { Transport, type TransportOptions } from "../../../src/raft/transport/transport.ts";
import { systemClock, systemRandom } from "../../../src/system/system.ts";
import { VirtualClock } from "../../../src/testing.ts";
import { silent, testKey } from "../../cluster/tcp-rig.ts";
import { turns } from "../../journal/harness.ts";
import { openIdleSockets } from "../../support/idle-sockets.ts";
import { SimDisk } from "../../support/sim-disk.ts";
import { suite } from "../../support/suite.ts";

const test = suite("transport");
const deps = { clock: systemClock(), random: systemRandom() };
const incarnationOf = (id: number): string => `${id}`.repeat(32);

interface Endpoint {
  /** The nodes reported as gone. */
  readonly gone: number[];
  readonly transport: Transport;
  readonly received: Message[];
  readonly replaced: KronError[];
}

async function listen(
  id: number,
  members: () => Members,
  overrides: Partial<TransportOptions> = {},
): Promise<Endpoint> {
  const received: Message[] = [];
  const replaced: KronError[] = [];
  const gone: number[] = [];
  const transport = await Transport.listen({
    format: () => 1,
    ...deps,
    members,
    listen: `127.0.0.1:${await freePort()}`,
    credentials: { cluster: "c1", id, incarnation: incarnationOf(id), key: testKey },
    logger: silent,
    onMessages: (messages) => received.push(...messages),
    onUnreachable: () => undefined,
    onGone: (id) => gone.push(id),
    onFatalRejection: (error) => replaced.push(error),
    onCall: () => Promise.resolve(null),
    snapshots: { open: () => undefined },
    ...overrides,
  });
  return { transport, received, replaced, gone };
}

function membersAt(...list: readonly (readonly [id: number, address: string, incarnation?: string])[]): Members {
  const nodes = list.map(
    ([id, address, incarnation = incarnationOf(id)]): Member => ({ id, address, incarnation, http: "" }),
  );
  const confState = { ...initialMembers.confState, voters: nodes.map(({ id }) => id) };
  return { confState, nodes: new Map(nodes.map((node) => [node.id, node])), lastId: 2 };
}

const heartbeat = (from: number, to: number): Message => createMessage({ type: "MsgHeartbeat", term: 1, from, to });

/** Keeps sending heartbeats until `isDone`, because links are dialed lazily and unsent messages are dropped. */
async function sendUntil(
  { transport }: Endpoint,
  from: number,
  to: number,
  isDone: () => boolean,
  description: string,
): Promise<void> {
  await until(() => {
    if (!isDone()) transport.send([heartbeat(from, to)]);
    return isDone();
  }, description);
}

test("bug 9: identifies a node by its ID, even if its address has changed", async () => {
  let members = initialMembers;
  const [node1, node2] = [await listen(1, () => members), await listen(2, () => members)];
  // The membership has a stale address for node 2.
  members = membersAt([1, node1.transport.address], [2, "127.0.0.1:1"]);
  node1.transport.send([heartbeat(1, 2)]);
  await sendUntil(node2, 2, 1, () => node1.received.length > 0, "node 1 hears node 2");
  await sendUntil(node1, 1, 2, () => node2.received.length > 0, "node 1 reaches node 2 at its new address");
  equal([node1.received[0]?.from, node2.received[0]?.from], [2, 1]);
  for (const { transport } of [node1, node2]) await transport.close();
});

test("idle connections to the Raft port don't keep a node out", async () => {
  let members = initialMembers;
  // Idle connections never time out on this clock.
  const [node1, node2] = [
    await listen(1, () => members),
    await listen(2, () => members, { clock: new VirtualClock(0) }),
  ];
  members = membersAt([1, node1.transport.address], [2, node2.transport.address]);
  using idle = await openIdleSockets({ host: "127.0.0.1", port: Number(node2.transport.address.split(":")[1]) }, 300);
  await sendUntil(node1, 1, 2, () => node2.received.length > 0, "node 2 hears node 1");
  await until(() => idle.openCount() <= 256, "the oldest connections are closed");
  for (const { transport } of [node1, node2]) await transport.close();
});

test("delivers messages in order when they don't fit in one frame", async () => {
  let members = initialMembers;
  const [node1, node2] = [await listen(1, () => members), await listen(2, () => members)];
  members = membersAt([1, node1.transport.address], [2, node2.transport.address]);
  await sendUntil(node1, 1, 2, () => node2.received.length > 0, "node 2 hears node 1");

  const data = Buffer.alloc(maxAuthenticatedBodyBytes / 2, "x");
  const append = (index: number): Message =>
    createMessage({
      type: "MsgApp",
      term: 1,
      from: 1,
      to: 2,
      index: index - 1,
      entries: [{ type: "EntryNormal", term: 1, index, data }],
    });
  node1.transport.send([append(1), append(2)]);

  const received = () => node2.received.flatMap(({ entries }) => entries);
  await until(() => received().length === 2, "both entries arrive");
  ok(received().every((entry, at) => entry.index === at + 1 && data.equals(entry.data)));
  for (const { transport } of [node1, node2]) await transport.close();
});

test("reports a node whose process has exited", async () => {
  let members = initialMembers;
  const [node1, node2] = [await listen(1, () => members), await listen(2, () => members)];
  members = membersAt([1, node1.transport.address], [2, node2.transport.address]);
  await sendUntil(node1, 1, 2, () => node2.received.length > 0, "node 2 hears node 1");
  equal(node1.gone, []);
  await node2.transport.close();
  await until(() => node1.gone.length > 0, "node 1 reports node 2 as gone");
  is(node1.gone[0], 2);
  await node1.transport.close();
});

test("gives a new node time to start listening before logging a warning", async () => {
  const lines: string[] = [];
  let aheadMs = 0;
  const clock = { ...deps.clock, monotonicMs: () => deps.clock.monotonicMs() + aheadMs };
  const logger = { ...silent, warn: (_: object, line: string) => void lines.push(line) };
  const members = membersAt([1, "127.0.0.1:1"], [2, `127.0.0.1:${await freePort()}`]);
  const node1 = await listen(1, () => members, { clock, logger });
  node1.transport.send([heartbeat(1, 2)]);
  await until(() => node1.gone.length > 1, "node 1 has dialed twice");
  equal(lines, []);
  aheadMs += 10_000;
  await until(() => lines.length > 0, "node 1 logs a warning");
  equal(lines, ["Cannot reach another node"]);
  await node1.transport.close();
});

test("reconnects immediately when a restarted node dials in", async () => {
  const port = await freePort();
  let members = initialMembers;
  // This clock disables automatic retries.
  const clock = { ...deps.clock, wakeAfter: () => () => undefined };
  const node1 = await listen(1, () => members, { clock });
  members = membersAt([1, node1.transport.address], [2, `127.0.0.1:${port}`]);
  node1.transport.send([heartbeat(1, 2)]);
  await until(() => node1.gone.length > 0, "node 1 reports node 2 as gone");
  const node2 = await listen(2, () => members, { listen: `127.0.0.1:${port}` });
  node2.transport.dialAll();
  await sendUntil(node1, 1, 2, () => node2.received.length > 0, "node 2 hears node 1");
  for (const { transport } of [node1, node2]) await transport.close();
});

test("replaces a stalled connection even while the peer's own connection works", async () => {
  let members = initialMembers;
  let aheadMs = 0;
  const clock = { ...deps.clock, monotonicMs: () => deps.clock.monotonicMs() + aheadMs };
  const [port, proxyPort] = [await freePort(), await freePort()];
  const node1 = await listen(1, () => members, { clock });
  const behindProxy = { listen: `127.0.0.1:${port}`, address: `127.0.0.1:${proxyPort}` };
  const node2 = await listen(2, () => members, behindProxy);
  // A proxy that lets us black-hole the first connection, like a network that silently dropped it.
  const sockets: Socket[] = [];
  const proxy = createServer((clientSocket) => {
    const serverSocket = connect({ host: "127.0.0.1", port });
    clientSocket.pipe(serverSocket).pipe(clientSocket);
    sockets.push(clientSocket, serverSocket);
  });
  await new Promise<void>((resolve) => proxy.listen(proxyPort, "127.0.0.1", resolve));
  members = membersAt([1, node1.transport.address], [2, node2.transport.address]);
  await sendUntil(node1, 1, 2, () => node2.received.length > 0, "node 2 hears node 1");

  for (const socket of sockets) socket.unpipe().pause();
  const before = node2.received.length;
  for (const elapsedMs of [2_000, 2_000, 2_000]) {
    node1.transport.send([heartbeat(1, 2)]);
    is(sockets.length, 2, "the connection hasn't timed out yet");
    aheadMs += elapsedMs;
    // Node 2 uses its own connection, which may take a different route.
    const received = node1.received.length;
    await sendUntil(node2, 2, 1, () => node1.received.length > received, "node 1 hears node 2");
  }
  await until(() => {
    node2.transport.send([heartbeat(2, 1)]);
    node1.transport.send([heartbeat(1, 2)]);
    return node2.received.length > before;
  }, "node 2 hears node 1 again");
  for (const socket of sockets) socket.destroy();
  proxy.close();
  for (const { transport } of [node1, node2]) await transport.close();
});

test("doesn't drop a connection over messages sent too close together to be acknowledged", async () => {
  let members = initialMembers;
  let aheadMs = 0;
  const clock = { ...deps.clock, monotonicMs: () => deps.clock.monotonicMs() + aheadMs };
  const [node1, node2] = [await listen(1, () => members, { clock }), await listen(2, () => members)];
  members = membersAt([1, node1.transport.address], [2, node2.transport.address]);
  await sendUntil(node1, 1, 2, () => node2.received.length > 0, "node 2 hears node 1");
  // Let the first acknowledgment arrive. Node 2's clock barely advances, so it won't send another.
  await turns(20);
  for (const elapsedMs of [500, 400, 4_700]) {
    aheadMs += elapsedMs;
    node1.transport.send([heartbeat(1, 2)]);
    await turns(5);
    ok(node1.transport.isUp(2), `after ${aheadMs} ms`);
  }
  for (const { transport } of [node1, node2]) await transport.close();
});

test("bug 24: rejects and notifies a node whose disk was replaced, whichever side dials", async () => {
  let members = initialMembers;
  const [node1, node2] = [await listen(1, () => members), await listen(2, () => initialMembers)];
  members = membersAt([1, node1.transport.address], [2, node2.transport.address, "f".repeat(32)]);
  await sendUntil(node1, 1, 2, () => node2.replaced.length > 0, "node 2 is notified when it's dialed");
  is(node2.received.length, 0);
  is(node2.replaced[0]?.code, "KRON_NODE_REPLACED");
  await sendUntil(node2, 2, 1, () => node2.replaced.length > 1, "node 2 is notified when it dials");
  equal([node1.received.length, node1.replaced.length], [0, 0]);
  for (const { transport } of [node1, node2]) await transport.close();
});

test("stops dialing a removed node, which learns of its removal when it next connects", async () => {
  let members = initialMembers;
  const node1 = await listen(1, () => members);
  const node2 = await listen(2, () => before);
  const before: Members = membersAt([1, node1.transport.address], [2, node2.transport.address]);
  members = before;
  await sendUntil(node2, 2, 1, () => node1.received.length > 0, "node 1 hears node 2");
  await sendUntil(node1, 1, 2, () => node2.received.length > 0, "node 2 hears node 1");

  members = membersAt([1, node1.transport.address]);
  node1.transport.refresh();
  const afterRemoval = [node1.transport.isUp(2), node1.transport.addressOf(2)];
  await node2.transport.close();
  const restarted = await listen(2, () => before);
  restarted.transport.dialAll();
  await until(() => restarted.replaced.length > 0, "node 2 learns that it was removed");
  const afterRejection = node1.transport.addressOf(2);
  for (const { transport } of [node1, restarted]) await transport.close();
  equal(afterRemoval, [false, undefined]);
  equal([restarted.replaced[0]?.code, afterRejection], ["KRON_NODE_REPLACED", undefined]);
});

test("notifies a removed node that's still connected, or that dials an address whose node has been replaced", async () => {
  let members = initialMembers;
  const node1 = await listen(1, () => members);
  const node2 = await listen(2, () => before);
  const before: Members = membersAt([1, node1.transport.address], [2, node2.transport.address]);
  members = before;
  await sendUntil(node2, 2, 1, () => node1.received.length > 0, "node 1 hears node 2");
  members = membersAt([1, node1.transport.address]);
  node1.transport.refresh();
  await until(() => node2.replaced.length > 0, "node 2 learns of its removal over its open connection");

  const node3 = await listen(3, () => ({ ...membersAt([3, "127.0.0.1:1"]), lastId: 3 }));
  const restarted = await listen(2, () => membersAt([1, node3.transport.address], [2, "127.0.0.1:1"]));
  restarted.transport.dialAll();
  await until(() => restarted.replaced.length > 0, "node 2 learns of its removal from the node that replaced node 1");
  for (const { transport } of [node1, node2, node3, restarted]) await transport.close();
  equal([node2.replaced[0]?.code, restarted.replaced[0]?.code], ["KRON_NODE_REPLACED", "KRON_NODE_REPLACED"]);
});

test("a lagging node can respond to a leader that isn't in its membership yet", async () => {
  let members = initialMembers;
  const [node1, node3] = [await listen(1, () => initialMembers), await listen(3, () => members)];
  members = { ...membersAt([1, node1.transport.address], [3, node3.transport.address]), lastId: 3 };
  await sendUntil(node3, 3, 1, () => node1.received.length > 0, "node 1 hears node 3");
  node1.transport.refresh();
  await sendUntil(node1, 1, 3, () => node3.received.length > 0, "node 3 hears node 1");
  for (const { transport } of [node1, node3]) await transport.close();
});

test("bug 42: resumes interrupted snapshot transfers and rejects a corrupt one", async () => {
  const bytes = Buffer.alloc(3_000_000, "kron snapshot ");
  const sha256 = new Uint8Array(createHash("sha256").update(bytes).digest());
  let opened = 0;
  let servedBytes = 0;
  let isCorrupted = false;
  const open = (): SnapshotFile => {
    opened += 1;
    let chunks = 0;
    return {
      bytes: bytes.length,
      read: (into, position) => {
        chunks += 1;
        // The first three transfers stop after a few chunks, as if the file had ended.
        if (chunks > 3 && opened < 4) return 0;
        const count = bytes.copy(into, 0, position);
        servedBytes += count;
        if (isCorrupted) into[7] = 0;
        return count;
      },
      close: () => undefined,
    };
  };
  const server = await listen(1, () => initialMembers, { snapshots: { open } });
  const credentials = { cluster: "c1", id: 2, incarnation: incarnationOf(2), key: testKey };
  const disk = new SimDisk();
  const from = { id: 1, address: server.transport.address };
  const fetch = (path: string): Promise<void> => {
    return fetchSnapshot(from, { ...deps, credentials }, { name: "s", bytes: bytes.length, sha256 }, disk, path);
  };
  await fetch("/snapshot");
  ok(disk.contents("/snapshot").equals(bytes));
  equal([opened, servedBytes], [4, bytes.length], "each transfer resumed where the previous one stopped");
  isCorrupted = true;
  await rejects(fetch("/other"), { code: "KRON_SNAPSHOT_CORRUPT" });
  is(disk.contents("/other").length, 0, "the corrupt download is discarded");
  is(disk.openCount, 0);
  await server.transport.close();
});

test("survives a read error partway through serving a snapshot", async () => {
  const bytes = Buffer.alloc(1 << 20, 1);
  const offer = { name: "s", bytes: bytes.length, sha256: createHash("sha256").update(bytes).digest() };
  let readCount = 0;
  const read: SnapshotFile["read"] = (into, position) => {
    readCount += 1;
    if (readCount === 3) throw new Error("EIO");
    return bytes.copy(into, 0, position);
  };
  const open = (): SnapshotFile => ({ bytes: bytes.length, read, close: () => undefined });
  const { transport } = await listen(1, () => initialMembers, { snapshots: { open } });
  const credentials = { cluster: "c1", id: 2, incarnation: incarnationOf(2), key: testKey };
  const disk = new SimDisk();
  await fetchSnapshot({ id: 1, address: transport.address }, { ...deps, credentials }, offer, disk, "/snapshot");
  ok(disk.contents("/snapshot").equals(bytes));
  await transport.close();
});

test("a failed write doesn't put the next chunk in its place", async () => {
  const bytes = Buffer.from("aaaaabbbbbccccc");
  const read: SnapshotFile["read"] = (into, position) => bytes.copy(into, 0, position, position + 5);
  const open = (): SnapshotFile => ({ bytes: bytes.length, read, close: () => undefined });
  const { transport } = await listen(1, () => initialMembers, { snapshots: { open } });
  const credentials = { cluster: "c1", id: 2, incarnation: incarnationOf(2), key: testKey };
  const disk = new SimDisk();
  const write = disk.write.bind(disk);
  let writeCount = 0;
  disk.write = (...args) => {
    writeCount += 1;
    if (writeCount === 2) throw new Error("EIO");
    return write(...args);
  };
  await fetchFile({ id: 1, address: transport.address }, { ...deps, credentials }, "f", disk, "/file");
  await transport.close();
  ok(disk.contents("/file").equals(bytes));
});

test("doesn't splice two versions of a file that's replaced during an interruption", async () => {
  const versions = [Buffer.from("aaaaabbbbbccccc"), Buffer.from("ccccc")];
  const open = (): SnapshotFile => {
    const bytes = versions.shift() as Buffer;
    const read: SnapshotFile["read"] = (into, position) => bytes.subarray(position, position + 5).copy(into);
    return { bytes: bytes.length, read, close: () => undefined };
  };
  const { transport } = await listen(1, () => initialMembers, { snapshots: { open } });
  const credentials = { cluster: "c1", id: 2, incarnation: incarnationOf(2), key: testKey };
  const disk = new SimDisk();
  const write = disk.write.bind(disk);
  let writeCount = 0;
  disk.write = (...args) => {
    writeCount += 1;
    if (writeCount === 3) throw new Error("EIO");
    return write(...args);
  };
  await fetchFile({ id: 1, address: transport.address }, { ...deps, credentials }, "f", disk, "/file");
  await transport.close();
  is(disk.contents("/file").toString(), "ccccc");
});

test.run();
