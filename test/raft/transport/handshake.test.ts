import { rejects } from "node:assert/strict";
import { Socket } from "node:net";
import { emptyHeader, FRAME_KIND, frameBytes, writeFrame } from "../../../src/journal/format/frame.ts";
import { FrameSocket } from "../../../src/raft/transport/frame-socket.ts";
import { nextFrame } from "../../../src/raft/transport/handshake.ts";
import { VirtualClock } from "../../../src/testing.ts";
import { suite } from "../../support/suite.ts";

const test = suite("node handshake");

test("a malformed rejection fails the wait for a frame", async () => {
  const socket = new Socket();
  const response = nextFrame(new FrameSocket(socket), new VirtualClock(), FRAME_KIND.nodeResponse);
  const bytes = Buffer.alloc(frameBytes(1));
  writeFrame(bytes, 0, { ...emptyHeader(), kind: FRAME_KIND.nodeRejection }, Uint8Array.of(1));
  socket.emit("data", bytes);
  await rejects(response, { code: "KRON_FRAME_INVALID" });
});

test.run();
