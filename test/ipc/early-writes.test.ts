import { Duplex } from "node:stream";
import * as assert from "uvu/assert";
import { Connection, maxHoldMs } from "../../src/ipc/connection.ts";
import { CHANNEL } from "../../src/ipc/protocol.ts";
import { FRAME_KIND } from "../../src/journal/format/frame.ts";
import { yieldToEventLoop } from "../../src/system/system.ts";
import { suite } from "../support/suite.ts";
import { frame, framesIn, openServer } from "./session-rig.ts";

const test = suite("writing during a long event loop iteration");

/** A server that takes `callMs` to answer each call, and a peer that either reads at once or waits for `read`. */
function setUp({ callMs, isPeerReading }: { readonly callMs: number; readonly isPeerReading: boolean }) {
  const work = (): null => {
    time.nowMs += callMs;
    return null;
  };
  const { session, time } = openServer({ methods: { work: { kind: "unary", call: work } } });

  const written: Buffer[] = [];
  const unread: (() => void)[] = [];
  const socket = new Duplex({
    read: () => undefined,
    write(bytes: Buffer, _encoding, done) {
      written.push(bytes);
      if (isPeerReading) done();
      else unread.push(done);
    },
  });
  const clock = { nowMs: () => time.nowMs, monotonicMs: () => time.nowMs, wakeAfter: () => () => undefined };
  const handles = { ref: () => undefined, unref: () => undefined };
  new Connection(Object.assign(socket, handles), session, { clock, closeTimeoutMs: 0, onClosed: () => undefined });

  return {
    session,
    unread,
    /** The numbers of the calls that each write has answered. */
    writes: () => written.map((bytes) => framesIn(bytes).map(({ seq }) => seq)),
    call(count: number): void {
      for (let seq = 1; seq <= count; seq++)
        session.feed(frame(FRAME_KIND.request, ["work", 0, null], { seq, stream: CHANNEL.call }));
    },
  };
}

test("a short iteration's output is written once, at its end", async () => {
  const { call, writes } = setUp({ callMs: 0, isPeerReading: true });
  call(3);
  assert.equal(writes(), []);
  await yieldToEventLoop();
  assert.equal(writes(), [[1, 2, 3]]);
});

test("a long iteration's output is written as it goes, in order", async () => {
  const { call, writes, session } = setUp({ callMs: maxHoldMs / 2, isPeerReading: true });
  call(5);
  assert.equal(writes().flat(), [1, 2, 3, 4]);

  await yieldToEventLoop();
  assert.equal(writes(), [[1, 2], [3, 4], [5]]);
  assert.is(session.queuedBytes, 0);
});

test("output for a peer that's behind stays in the session, where it counts toward the limits", async () => {
  const { call, writes, session, unread } = setUp({ callMs: maxHoldMs, isPeerReading: false });
  call(4);
  await yieldToEventLoop();
  assert.equal(writes(), [[1]]);
  assert.ok(session.queuedBytes > 0);

  unread.shift()?.();
  await yieldToEventLoop();
  assert.equal(writes(), [[1], [2, 3, 4]]);
});

test.run();
