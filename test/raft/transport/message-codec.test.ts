import { readFileSync } from "node:fs";
import { equal, is, throws } from "uvu/assert";
import {
  bodyChecksum,
  emptyHeader,
  FRAME_KIND,
  frameHeaderBytes,
  readHeader,
} from "../../../src/journal/format/frame.ts";
import { createMessage, type Message, type MessageFields } from "../../../src/raft/core/message.ts";
import { decodeMessages, encodedBytes, encodeMessage } from "../../../src/raft/transport/message-codec.ts";
import { Seeded } from "../../support/seeded.ts";
import { suite } from "../../support/suite.ts";

const test = suite("raft message codec");

const confState = { voters: [1, 2], learners: [3] };
const messages: Message[] = (
  [
    { type: "MsgVote", term: 7, index: 12, logTerm: 6, commit: 9, commitTerm: 5, context: Uint8Array.of(1, 2, 3) },
    {
      type: "MsgApp",
      term: 7,
      index: 2 ** 47,
      logTerm: 2 ** 31,
      commit: 9,
      entries: [
        { index: 2 ** 47 + 1, term: 7, type: "EntryNormal", data: Uint8Array.of(9, 8) },
        { index: 2 ** 47 + 2, term: 7, type: "EntryConfChange", data: new Uint8Array(0) },
      ],
    },
    { type: "MsgAppResp", term: 7, index: 5, reject: true, rejectHint: 4, logTerm: 3 },
    { type: "MsgSnap", term: 7, snapshot: { data: Uint8Array.of(4), metadata: { index: 5, term: 6, confState } } },
  ] satisfies MessageFields[]
).map((fields) => createMessage({ ...fields, from: 2, to: 1 }));

function encode(list: readonly Message[]): Uint8Array {
  const bytes = new Uint8Array(list.reduce((sum, message) => sum + encodedBytes(message), 0));
  let at = 0;
  for (const message of list) at = encodeMessage(message, bytes, at);
  is(at, bytes.length);
  return bytes;
}

const plain = (value: unknown): unknown =>
  JSON.parse(JSON.stringify(value, (_key, inner: unknown) => (inner instanceof Uint8Array ? [...inner] : inner)));

test("round-trips messages, taking the sender and receiver from the connection", () => {
  equal(plain(decodeMessages(encode(messages), 2, 1)), plain(messages));
});

test("the example in docs/internals/raft-protocol.md decodes to the documented values", () => {
  const lines = readFileSync("docs/internals/raft-protocol.md", "utf8").split("\n");
  const hex = lines.flatMap((line) => /^[0-9a-f]{4} {2}((?:[0-9a-f]{2} ?)+)/.exec(line)?.[1] ?? []);
  const bytes = Buffer.from(hex.join("").replaceAll(" ", ""), "hex");
  const header = emptyHeader();
  equal([readHeader(bytes, 0, header, 0), header.kind], [undefined, FRAME_KIND.raft]);
  is(bodyChecksum(bytes, frameHeaderBytes, header.bodyBytes), header.bodyCrc);
  const [message] = decodeMessages(bytes.subarray(frameHeaderBytes, frameHeaderBytes + header.bodyBytes), 1, 2);
  equal([message?.type, message?.term, message?.index, message?.logTerm, message?.commit], ["MsgApp", 3, 41, 2, 40]);
  equal(
    message?.entries.map(({ index, term, data }) => [index, term, [...data]]),
    [[42, 3, [0x92, 1, 0x91, 2]]],
  );
});

test("truncated or corrupted bytes either decode or throw KRON_FRAME_INVALID", () => {
  const bytes = encode(messages);
  for (let length = 1; length < bytes.length; length += 1) {
    const cut = bytes.subarray(0, length);
    try {
      decodeMessages(cut, 2, 1);
    } catch (error) {
      is((error as { code: string }).code, "KRON_FRAME_INVALID", `${length} bytes`);
    }
  }
  const seeded = new Seeded(5);
  for (let round = 0; round < 5_000; round += 1) {
    const corrupted = bytes.slice();
    corrupted[seeded.int(0, bytes.length - 1)] = seeded.int(0, 255);
    try {
      decodeMessages(corrupted, 2, 1);
    } catch (error) {
      is((error as { code: string }).code, "KRON_FRAME_INVALID", `round ${round}`);
    }
  }
  throws(() => decodeMessages(new Uint8Array(56).fill(0xff), 2, 1), /type 255/);
});

test.run();
