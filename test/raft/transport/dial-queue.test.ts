import * as assert from "uvu/assert";
import { KronError } from "../../../src/primitives/errors.ts";
import { createDialQueue } from "../../../src/raft/transport/dial-queue.ts";
import type { DialedConnection, HandshakeContext, NodeHello } from "../../../src/raft/transport/handshake.ts";
import { yieldToEventLoop } from "../../../src/system/system.ts";
import { suite } from "../../support/suite.ts";

const test = suite("dial queue");

test("a burst shares a few handshakes, fails together, and doesn't affect later calls", async () => {
  let isUp = false;
  let dialCount = 0;
  const dial = createDialQueue(async () => {
    dialCount += 1;
    await yieldToEventLoop();
    if (!isUp) throw new KronError("KRON_UNREACHABLE", "The node is down");
    return {} as DialedConnection;
  });
  const burst = () => Array.from({ length: 100 }, () => dial("n1:7380", {} as HandshakeContext, {} as NodeHello));

  assert.ok((await Promise.allSettled(burst())).every(({ status }) => status === "rejected"));
  assert.is(dialCount, 8);

  isUp = true;
  await yieldToEventLoop();
  await Promise.all(burst());
  assert.is(dialCount, 108);
});

test.run();
