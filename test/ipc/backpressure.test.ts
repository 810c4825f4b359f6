/**
 * Slow and greedy clients against a server session, and the limits on in-flight requests, stream credit and the send
 * queue.
 */

import type { Socket } from "node:net";
import { Duplex } from "node:stream";
import { setFlagsFromString } from "node:v8";
import { runInNewContext } from "node:vm";
import { equal, is, ok } from "uvu/assert";
import { ClientStream } from "../../src/ipc/client.ts";
import { Connection } from "../../src/ipc/connection.ts";
import { CHANNEL } from "../../src/ipc/protocol.ts";
import { FRAME_KIND } from "../../src/journal/format/frame.ts";
import { VirtualClock } from "../../src/testing.ts";
import { suite } from "../support/suite.ts";
import { frame, framesIn, helloFrame, newServer, openClient, openServer, sent, verdict } from "./session-rig.ts";

const test = suite("IPC backpressure");

const echo = { echo: { kind: "unary", call: (params: unknown) => params } } as const;
const request = (seq: number): Uint8Array => frame(FRAME_KIND.request, ["echo", 0, "x"], { seq });

test("disconnects a client that sends one byte per second", () => {
  const { session, time } = openServer({ methods: echo });
  const bytes = request(1);
  let fed = 0;
  for (; fed < bytes.length && !session.isEnded; fed += 1) {
    session.feed(bytes.subarray(fed, fed + 1));
    time.nowMs += 1_000;
    session.tick();
  }
  is(verdict(session), "KRON_IPC_PROTOCOL slow");
  is(fed, 10, "a frame gets 10 s");
});

test("the timeout applies per frame, so a series of slow frames is allowed", () => {
  const { session, time } = openServer({ methods: echo });
  session.feed(request(1).subarray(0, 30));
  for (let seq = 1; seq <= 20; seq += 1) {
    time.nowMs += 9_999;
    session.tick();
    // Each chunk also starts the next frame, so one is always incomplete.
    session.feed(Buffer.concat([request(seq).subarray(30), request(seq + 1).subarray(0, 30)]));
  }
  session.feed(request(21).subarray(30));
  time.nowMs += 3_600_000;
  session.tick();
  is(verdict(session), "continues");
  is(session.wakeAtMs, Number.POSITIVE_INFINITY, "no timeout is pending");
});

test("times out a client that stalls after a header, before HELLO or after HELLO", () => {
  const headerOnly = openServer({ methods: echo });
  headerOnly.session.feed(request(1).subarray(0, 40));
  is(headerOnly.session.wakeAtMs, headerOnly.time.nowMs + 10_000);
  headerOnly.time.nowMs = headerOnly.session.wakeAtMs;
  headerOnly.session.tick();
  is(verdict(headerOnly.session), "KRON_IPC_PROTOCOL slow");

  const noHello = newServer();
  is(noHello.session.wakeAtMs, noHello.time.nowMs + 2_000);
  noHello.time.nowMs += 1_999;
  noHello.session.tick();
  is(verdict(noHello.session), "continues");
  noHello.time.nowMs += 1;
  noHello.session.tick();
  is(verdict(noHello.session), "KRON_IPC_PROTOCOL slow");

  const noProof = newServer();
  noProof.time.nowMs += 1_500;
  noProof.session.feed(helloFrame());
  noProof.time.nowMs += 1_999;
  noProof.session.tick();
  ok(!noProof.session.isEnded);
  noProof.time.nowMs += 1;
  noProof.session.tick();
  is(verdict(noProof.session), "KRON_IPC_PROTOCOL slow");
});

test("stops reading requests while 1 MiB is queued to send, without losing any", () => {
  const big = "x".repeat(100_000);
  const { session } = openServer({ methods: { big: { kind: "unary", call: () => big } } });
  const bytes = Buffer.concat(
    Array.from({ length: 100 }, (_, index) => frame(FRAME_KIND.request, ["big", 0, null], { seq: index + 1 })),
  );
  session.feed(bytes);
  ok(!session.wantsInput);
  ok(session.queuedBytes < 1_200_000, `${session.queuedBytes} bytes are queued`);
  ok(session.unreadBytes > 0);
  is(session.wakeAtMs, Number.POSITIVE_INFINITY, "the frame timeout is suspended while the server isn't reading");
  const responseSeqs: number[] = [];
  for (let round = 0; round < 100 && responseSeqs.length < 100; round += 1) {
    responseSeqs.push(...sent(session).map(({ seq }) => seq));
    session.resume();
  }
  equal(
    responseSeqs,
    Array.from({ length: 100 }, (_, index) => index + 1),
  );
});

test("rejects each request beyond the in-flight limit", () => {
  const never = new Promise(() => undefined);
  const { session } = openServer({
    methods: { wait: { kind: "unary", call: () => never } },
    limits: { maxInFlight: 1, maxWaits: 1 },
  });
  for (let seq = 1; seq <= 4; seq += 1) session.feed(frame(FRAME_KIND.request, ["wait", 0, null], { seq }));
  equal(
    sent(session).map(({ kind, seq, body }) => [kind, seq, body[0]]),
    [3, 4].map((seq) => [FRAME_KIND.error, seq, "KRON_IPC_OVERLOADED"]),
  );
  session.feed(frame(FRAME_KIND.cancel, [], { seq: 1 }));
  session.feed(frame(FRAME_KIND.request, ["wait", 0, null], { seq: 5 }));
  equal(
    sent(session).map(({ seq, body }) => [seq, body[0]]),
    [
      [1, "KRON_CANCELLED"],
      [5, "KRON_IPC_OVERLOADED"],
    ],
    "a cancelled request counts until its method returns",
  );
  is(session.inFlight, 2);
});

test("an async method that ends its stream or link immediately is in flight until it settles", async () => {
  const { session } = openServer({
    methods: {
      stream: { kind: "stream", open: async (_, stream) => stream.end() },
      link: { kind: "link", open: async (_, link) => link.close() },
    },
  });
  session.feed(frame(FRAME_KIND.request, ["stream", 0, null, 4], { seq: 1, stream: CHANNEL.stream }));
  session.feed(frame(FRAME_KIND.request, ["link", 0, null], { seq: 2, stream: CHANNEL.link }));
  const pendingCount = session.inFlight;
  await new Promise(setImmediate);
  equal([pendingCount, session.inFlight], [2, 0]);
});

test("closes the connection with an error when the send queue overflows", () => {
  const { session } = openServer({
    methods: { big: { kind: "unary", call: async () => "x".repeat(1_000_000) } },
    limits: { maxQueuedBytes: 3_000_000 },
  });
  for (let seq = 1; seq <= 5; seq += 1) session.feed(frame(FRAME_KIND.request, ["big", 0, null], { seq }));
  return Promise.resolve().then(() => {
    ok(session.queuedBytes < 1_000, "the queue was discarded");
    is(verdict(session), "KRON_IPC_OVERLOADED");
  });
});

test("holds back a burst of large responses until the client has read the earlier ones", async () => {
  const { session } = openServer({ methods: { big: { kind: "unary", call: async () => new Uint8Array(4_000_000) } } });
  for (let seq = 1; seq <= 10; seq += 1) session.feed(frame(FRAME_KIND.request, ["big", 0, null], { seq }));
  await new Promise(setImmediate);

  let bytes = 0;
  for (let output = session.takeOutput(); output !== undefined; output = session.takeOutput()) {
    bytes += output.length;
    session.sent();
  }

  ok(bytes > 40_000_000);
  equal([session.isEnded, session.inFlight], [false, 0]);
});

test("a client with a permanent backlog doesn't retain completed requests", async () => {
  const { session } = openClient();
  const requests: WeakRef<object>[] = [];
  const send = (): void => {
    const params = { n: requests.length };
    requests.push(new WeakRef(params));
    const plain = { channel: CHANNEL.call, method: "echo", params, window: 0, deadlineMs: 0, seq: 0 } as const;
    const callbacks = { onResponse: () => true, failed: () => undefined };
    session.requests.begin({ ...plain, ...callbacks, deadlineAtMs: Number.POSITIVE_INFINITY });
  };
  for (let n = 0; n < 8; n++) send();
  for (let seq = 1; seq <= 1_000; seq++) {
    send();
    session.feed(frame(FRAME_KIND.response, [null], { seq }));
    sent(session);
  }
  // A WeakRef keeps its target alive until the current job ends.
  await new Promise(setImmediate);
  setFlagsFromString("--expose-gc");
  runInNewContext("gc")();
  const retainedCount = requests.filter((params) => params.deref() !== undefined).length;
  ok(retainedCount < 100, `${retainedCount} are retained`);
});

test("a stream whose consumer never catches up doesn't retain consumed items", async () => {
  const source = { grant: () => undefined, cancelRequest: () => undefined };
  const stream = new ClientStream(source, { method: "s", params: null, window: 8 }, () => undefined);
  const items: WeakRef<object>[] = [];
  const receive = (): void => {
    const item = { n: items.length };
    items.push(new WeakRef(item));
    stream.items([item]);
  };
  receive();
  for (let n = 0; n < 1_000; n++) {
    receive();
    equal((await stream.next()).value, { n });
  }
  await new Promise(setImmediate);
  setFlagsFromString("--expose-gc");
  runInNewContext("gc")();
  const retainedCount = items.filter((item) => item.deref() !== undefined).length;
  ok(retainedCount < 100, `${retainedCount} are retained`);
  equal((await stream.next()).value, { n: 1_000 });
});

test("limits a stream's credit", () => {
  const { session } = openServer({
    methods: { mute: { kind: "stream", open: () => undefined } },
    limits: { maxWindow: 10 },
  });
  const credit = (count: number): Uint8Array => frame(FRAME_KIND.credit, [count], { seq: 1, stream: 1 });
  session.feed(frame(FRAME_KIND.request, ["mute", 0, null, 4], { seq: 1, stream: 1 }));
  session.feed(credit(6));
  ok(!session.isEnded);
  session.feed(credit(1));
  is(verdict(session), "KRON_IPC_PROTOCOL");
});

const largeResult = "x".repeat(2_000_000);

/** Starts writing `largeResult` to a peer that reads at a fixed rate. */
async function respondToPeer(bytesPerSecond: number) {
  const clock = new VirtualClock();
  const { session } = openServer({ methods: { large: { kind: "unary", call: () => largeResult } } });
  const received: Buffer[] = [];
  const socket = new Duplex({
    read: () => undefined,
    write(chunk: Buffer, _encoding, done) {
      if (bytesPerSecond === 0) return;
      clock.wakeAfter(Math.ceil((1_000 * chunk.length) / bytesPerSecond), () => {
        if (!socket.destroyed) received.push(Buffer.from(chunk));
        done();
      });
    },
  });
  new Connection(socket as Socket, session, { clock, closeTimeoutMs: 1_000, onClosed: () => undefined });
  const advance = async (seconds: number): Promise<void> => {
    for (let second = 0; second < seconds; second++) {
      await clock.advance("1s");
      await new Promise(setImmediate);
    }
  };
  session.feed(frame(FRAME_KIND.request, ["large", 0, null], { seq: 1 }));
  await advance(2);
  return { session, socket, received, advance };
}

test("closes the socket of a peer that isn't reading, but only once the session has ended", async () => {
  const { session, socket, advance } = await respondToPeer(0);
  await advance(60);
  ok(!socket.destroyed);
  session.close();
  await advance(60);
  ok(socket.destroyed);
});

test("a slow peer receives all remaining output after the session has ended", async () => {
  const { session, socket, received, advance } = await respondToPeer(20_000);
  session.close();
  await advance(150);
  ok(framesIn(Buffer.concat(received))[0]?.body[0] === largeResult);
  ok(socket.destroyed);
});

test.run();
