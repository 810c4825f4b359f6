/** Generates random valid IPC transcripts for each side of a connection. */

import { errorBody } from "../../src/ipc/protocol.ts";
import { FRAME_KIND } from "../../src/journal/format/frame.ts";
import { KronError } from "../../src/primitives/errors.ts";
import { frame, greeting, helloFrame, proofFrame } from "../ipc/session-rig.ts";
import type { Seeded } from "../support/seeded.ts";

const methods = ["echo", "later", "never", "fail", "crash", "ticks", "mute", "talk", "refuse", "unknown"] as const;
/** The channel that each method expects. Requests occasionally use the wrong one. */
const channels = { ticks: 1, mute: 1, talk: 2, refuse: 2 } as const;

/** Generates a client's frames: the handshake, then requests and their follow-ups. */
export function clientTranscript(random: Seeded): Uint8Array[] {
  const frames = [helloFrame(), proofFrame("client")];
  /** The channel of each request so far. Sequence numbers start at 1. */
  const opened: number[] = [];
  const length = random.int(0, 30);
  for (let step = 0; step < length; step += 1) {
    if (opened.length > 0 && random.chance(0.4)) {
      const seq = random.int(1, opened.length);
      frames.push(followUp(seq, opened[seq - 1] ?? 0, random));
    } else frames.push(request(opened, random));
  }
  return frames;
}

function request(opened: number[], random: Seeded): Uint8Array {
  const method = random.pick(methods);
  const expectedChannel = (channels as Readonly<Record<string, number>>)[method] ?? 0;
  const stream = random.chance(0.95) ? expectedChannel : random.int(0, 2);
  const params = random.pick([null, 1, "text", { a: [1, 2, { b: "é" }] }, "x".repeat(3_000)]);
  const body: unknown[] = [method, random.pick([0, 1, 30_000]), params];
  if (stream === 1) body.push(random.pick([1, 3, 256]));
  return frame(FRAME_KIND.request, body, { seq: opened.push(stream), stream });
}

function followUp(seq: number, stream: number, random: Seeded): Uint8Array {
  const fields = { seq, stream };
  if (stream === 1 && random.chance(0.7)) return frame(FRAME_KIND.credit, [random.int(1, 300)], fields);
  if (stream === 2 && random.chance(0.6)) {
    return frame(
      FRAME_KIND.messages,
      [
        ["m", seq],
        ["m", "x".repeat(random.pick([1, 500]))],
      ],
      fields,
    );
  }
  if (stream === 2 && random.chance(0.5)) return frame(FRAME_KIND.close, [], fields);
  return frame(FRAME_KIND.cancel, [], fields);
}

/** Generates a server's frames for a client that has opened `calls` calls, streams, and links, in that order. */
export function serverTranscript(calls: number, random: Seeded): Uint8Array[] {
  const hello = greeting();
  const frames = [hello.subarray(0, hello.length - 80), hello.subarray(hello.length - 80)];
  frames.push(frame(FRAME_KIND.welcome, [calls * 3, 1_024 * 1_024, 256, calls * 3, 2]));
  const failure = errorBody(new KronError("KRON_CONFLICT", "No", { hint: "Ask again", details: { at: 1 } }));
  for (let seq = 1; seq <= calls; seq += 1) {
    frames.push(
      random.chance(0.8)
        ? frame(FRAME_KIND.response, [{ answer: seq }], { seq })
        : frame(FRAME_KIND.error, failure, { seq }),
    );
    const stream = { seq: seq + calls, stream: 1 };
    frames.push(frame(FRAME_KIND.items, [1, "two", [3]], stream));
    if (random.chance(0.5)) frames.push(frame(FRAME_KIND.end, [], stream));
    const link = { seq: seq + 2 * calls, stream: 2 };
    frames.push(frame(FRAME_KIND.response, ["opened"], link));
    frames.push(frame(FRAME_KIND.messages, [["m", seq]], link));
    if (random.chance(0.5)) frames.push(frame(FRAME_KIND.close, random.chance(0.5) ? [] : failure, link));
  }
  return frames;
}
