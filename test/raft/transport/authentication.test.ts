/** Each side of the handshake, over real TLS, against a peer that lies. */

import { rejects, throws } from "node:assert/strict";
import { once } from "node:events";
import { type AddressInfo, connect, type Socket } from "node:net";
import { connect as connectTls, createServer } from "node:tls";
import { equal, is } from "uvu/assert";
import { until } from "../../../scripts/harness/deadline.ts";
import { quiet } from "../../../scripts/harness/quiet.ts";
import { maxFormat } from "../../../src/core/model/format.ts";
import { packCopy } from "../../../src/journal/format/codec.ts";
import { FRAME_KIND, frameHeaderBytes } from "../../../src/journal/format/frame.ts";
import { codeOf } from "../../../src/primitives/errors.ts";
import { initialMembers } from "../../../src/raft/log/members.ts";
import { FrameSocket, unpackFields } from "../../../src/raft/transport/frame-socket.ts";
import { dial, type NodeHello, nextFrame, validateClusterKey } from "../../../src/raft/transport/handshake.ts";
import { Transport } from "../../../src/raft/transport/transport.ts";
import { isWrongSecret, pskClientOptions, pskServerOptions } from "../../../src/system/net/pre-shared-key.ts";
import { proofOf } from "../../../src/system/net/proof.ts";
import { systemRandom } from "../../../src/system/system.ts";
import { VirtualClock } from "../../../src/testing.ts";
import { frame } from "../../ipc/session-rig.ts";
import { suite } from "../../support/suite.ts";

const test = suite("node authentication");

const host = "127.0.0.1";
const key = Buffer.alloc(32, 1);
const otherKey = Buffer.alloc(32, 2);
const nonce = Buffer.alloc(32, 3);
const dialer = {
  clock: new VirtualClock(),
  random: systemRandom(),
  credentials: { cluster: "c1", id: 2, incarnation: "second", key },
};
const hello: NodeHello = { purpose: "call", cluster: "c1", from: 2, incarnation: "second", to: 1, address: "" };
const helloFields: readonly unknown[] = [2, "call", "c1", 2, "second", 1, nonce, "", maxFormat];

/** Starts node 1, a follower. Node 2 is a member, and node 3 has been removed. */
async function startNode() {
  const clock = new VirtualClock();
  const warnings: object[] = [];
  const transport = await Transport.listen({
    clock,
    random: systemRandom(),
    credentials: { cluster: "c1", id: 1, incarnation: "first", key },
    listen: `${host}:0`,
    logger: { ...quiet, warn: (fields) => warnings.push(fields) },
    format: () => maxFormat,
    members: () => ({
      confState: { ...initialMembers.confState, voters: [1, 2] },
      nodes: new Map([[2, { id: 2, address: "", http: "", incarnation: "second" }]]),
      lastId: 3,
    }),
    onMessages: () => undefined,
    onUnreachable: () => undefined,
    onGone: () => undefined,
    onFatalRejection: () => undefined,
    onCall: async () => "pong",
    snapshots: { open: () => undefined },
  });

  const { address } = transport;
  const port = Number(address.split(":")[1]);
  const openLink = () => new FrameSocket(connectTls({ host, port, ...pskClientOptions(key) }));
  return { address, port, clock, warnings, openLink, [Symbol.asyncDispose]: () => transport.close() };
}

/** Returns "accepted", or the error's code. */
function dialOutcome(address: string, changes: Partial<NodeHello> = {}): Promise<unknown> {
  return dial(address, dialer, { ...hello, ...changes }).then(({ link }) => {
    link.destroy();
    return "accepted";
  }, codeOf);
}

/** Returns the kind of the frame that the node responds with, or "closed". */
function responseTo(link: FrameSocket, bytes: Uint8Array): Promise<number | "closed"> {
  return new Promise((resolve) => {
    link.onFrame(({ kind }) => resolve(kind));
    link.onClose(() => resolve("closed"));
    link.socket.write(bytes);
  });
}

function whenClosed(socket: Socket): Promise<unknown> {
  socket.on("error", () => undefined).resume();
  return until(() => socket.destroyed, "the connection is closed");
}

test("a cluster key must have at least 32 bytes", () => {
  validateClusterKey(key);
  throws(() => validateClusterKey(key.subarray(1)), { code: "KRON_OPTION_INVALID" });
});

test("a node with another key fails TLS, and its retries are only logged once", async () => {
  await using node = await startNode();

  for (let attempt = 0; attempt < 2; attempt++) {
    const socket = connectTls({ host, port: node.port, ...pskClientOptions(otherKey) });
    await rejects(once(socket, "secureConnect"), isWrongSecret);
  }
  is(await dialOutcome(node.address), "accepted");
  is(node.warnings.length, 1);
});

test.slow("an invalid hello closes only its own connection", async () => {
  await using node = await startNode();
  const valid = frame(FRAME_KIND.nodeHello, helloFields);
  const bodies = [
    ...helloFields.map((_, index) => helloFields.with(index, { toString: 1, length: 32 })),
    helloFields.with(6, nonce.subarray(1)),
    helloFields.with(7, 1),
    helloFields.with(7, "x".repeat(4_096)),
  ];
  const invalid = [
    ...bodies.map((body) => frame(FRAME_KIND.nodeHello, body)),
    frame(FRAME_KIND.nodeCall, helloFields),
    ...[frameHeaderBytes - 1, Buffer.from(valid).indexOf(nonce)].map((at) => valid.with(at, (valid[at] ?? 0) ^ 1)),
  ];

  for (const [index, bytes] of invalid.entries()) is(await responseTo(node.openLink(), bytes), "closed", `${index}`);
  is(await responseTo(node.openLink(), valid), FRAME_KIND.nodeChallenge);
});

test("a dialer's proof must be for this key, role, protocol, and handshake", async () => {
  await using node = await startNode();
  const helloBytes = packCopy(helloFields);
  const respondWith = async (prove: (challenge: Uint8Array) => unknown) => {
    const link = node.openLink();
    link.send(FRAME_KIND.nodeHello, helloBytes);
    const [challenge] = unpackFields(await nextFrame(link, dialer.clock, FRAME_KIND.nodeChallenge));
    return responseTo(link, frame(FRAME_KIND.nodeProof, [prove(challenge as Uint8Array)]));
  };

  let usedProof: Uint8Array | undefined;
  const proveHonestly = (challenge: Uint8Array) => {
    usedProof = proofOf(key, "client", helloBytes, challenge, "kron-raft");
    return usedProof;
  };
  is(await respondWith(proveHonestly), FRAME_KIND.nodeWelcome);

  is(await respondWith(() => usedProof), "closed");
  is(await respondWith(() => null), "closed");
  is(await respondWith((challenge) => proofOf(otherKey, "client", helloBytes, challenge, "kron-raft")), "closed");
  is(await respondWith((challenge) => proofOf(key, "server", helloBytes, challenge, "kron-raft")), "closed");
  is(await respondWith((challenge) => proofOf(key, "client", helloBytes, challenge, "kron-ipc")), "closed");
});

test.slow("a dialer rejects a listener whose proof or challenge is invalid", async () => {
  const fields: readonly unknown[] = [1, "c1", nonce, "first", maxFormat];
  const outcomeOf = async ({ challenge = fields, secret = key, alter = (body: unknown[]) => body }) => {
    const server = createServer(pskServerOptions(key), (socket) => {
      const link = new FrameSocket(socket);
      link.onFrame(({ kind, body }) => {
        if (kind === FRAME_KIND.nodeProof) return void link.send(FRAME_KIND.nodeWelcome, packCopy([]));

        const bytes = packCopy(challenge);
        const proof = proofOf(secret, "server", body, bytes, "kron-raft");
        link.send(FRAME_KIND.nodeChallenge, packCopy(alter([bytes, proof])));
      });
    });
    await once(server.listen(0, host), "listening");
    return dialOutcome(`${host}:${(server.address() as AddressInfo).port}`).finally(() => server.close());
  };

  is(await outcomeOf({}), "accepted");
  is(await outcomeOf({ secret: otherKey }), "KRON_UNAUTHORIZED");
  for (const index of [0, 1]) is(await outcomeOf({ alter: (body) => body.with(index, null) }), "KRON_UNAUTHORIZED");
  for (const index of [0, 1, 3, 4]) is(await outcomeOf({ challenge: fields.with(index, null) }), "KRON_UNAUTHORIZED");
});

test.slow("a node that has the key must also be who the cluster expects", async () => {
  await using node = await startNode();
  const cases: readonly [Partial<NodeHello>, string][] = [
    [{ purpose: "raft" }, "accepted"],
    [{ purpose: "fetch", to: 0 }, "accepted"],
    [{ from: 4 }, "accepted"],
    [{ from: 0, cluster: "" }, "accepted"],
    [{ from: 0, cluster: "", purpose: "fetch" }, "KRON_UNAUTHORIZED"],
    [{ cluster: "c2" }, "KRON_UNAUTHORIZED"],
    [{ to: 3 }, "KRON_UNAUTHORIZED"],
    [{ from: 3 }, "KRON_NODE_REPLACED"],
    [{ incarnation: "blank" }, "KRON_NODE_REPLACED"],
    [{ purpose: "app" }, "KRON_NOT_LEADER"],
  ];

  for (const [changes, expected] of cases)
    equal([changes, await dialOutcome(node.address, changes)], [changes, expected]);
});

test("only an unauthenticated connection times out", async () => {
  await using node = await startNode();
  const idle = connect(node.port, host);
  const { link } = await dial(node.address, dialer, hello);

  await Promise.all([whenClosed(idle), node.clock.advance(11_000)]);
  is(link.isClosed, false);
  is(await responseTo(link, frame(FRAME_KIND.nodeCall, ["ping", null])), FRAME_KIND.nodeResponse);
});

test("closing doesn't wait for an unauthenticated connection", async () => {
  const node = await startNode();
  const idle = connect(node.port, host);
  const { link } = await dial(node.address, dialer, hello);

  await Promise.all([whenClosed(idle), until(() => link.isClosed, "the link is closed"), node[Symbol.asyncDispose]()]);
  await rejects(nextFrame(link, dialer.clock, FRAME_KIND.nodeResponse), { code: "KRON_DISCONNECTED" });
});

test.run();
