/** Mutations for a transcript of frames. Some break the checksums, and others recompute them. */

import { crc32 } from "node:zlib";
import { frameHeaderBytes } from "../../src/journal/format/frame.ts";
import type { Seeded } from "../support/seeded.ts";

/**
 * Mutates one side's transcript in place, usually sparing the `first` handshake frames. Returns the mutations applied,
 * for failure reports.
 */
export function mutate(frames: Uint8Array[], first: number, random: Seeded): string[] {
  const applied: string[] = [];
  const mutationCount = random.pick([0, 1, 1, 1, 2, 4, 8]);
  for (let round = 0; round < mutationCount && frames.length > 0; round += 1) {
    const from = random.chance(0.8) ? Math.min(first, frames.length - 1) : 0;
    const at = random.int(from, frames.length - 1);
    const [name, mutation] = random.pick(mutations);
    mutation(frames, at, random);
    applied.push(`${name}@${at}`);
  }
  return applied;
}

type Mutation = (frames: Uint8Array[], at: number, random: Seeded) => void;

const mutations: readonly (readonly [string, Mutation])[] = [
  ["flip", (frames, at, random) => replace(frames, at, flipped(frames[at], 0, random))],
  ["truncate", (frames, at, random) => replace(frames, at, frames[at]?.subarray(0, random.int(0, frames[at].length)))],
  ["double", (frames, at) => frames.splice(at, 0, new Uint8Array(frames[at] ?? []))],
  ["drop", (frames, at) => frames.splice(at, 1)],
  ["swap", swap],
  ["splice", splice],
  ["noise", (frames, at, random) => frames.splice(at, 0, noise(random.int(0, 200), random))],
  ["header", (frames, at, random) => replace(frames, at, withHeaderField(frames[at], random))],
  ["body", (frames, at, random) => replace(frames, at, resealed(flipped(frames[at], frameHeaderBytes, random)))],
  ["new body", (frames, at, random) => replace(frames, at, withBody(frames[at], randomMsgpack(random, 6)))],
  ["new body", (frames, at, random) => replace(frames, at, withBody(frames[at], noise(random.int(0, 64), random)))],
];

function replace(frames: Uint8Array[], at: number, frame: Uint8Array | undefined): void {
  frames[at] = frame ?? new Uint8Array(0);
}

function swap(frames: Uint8Array[], at: number, random: Seeded): void {
  const otherIndex = random.int(0, frames.length - 1);
  const [frame, otherFrame] = [frames[at], frames[otherIndex]];
  if (frame === undefined || otherFrame === undefined) return;
  frames[at] = otherFrame;
  frames[otherIndex] = frame;
}

function splice(frames: Uint8Array[], at: number, random: Seeded): void {
  const [frame, otherFrame] = [frames[at], random.pick(frames)];
  if (frame === undefined) return;
  const head = frame.subarray(0, random.int(0, frame.length));
  const tail = otherFrame.subarray(random.int(0, otherFrame.length));
  frames[at] = resealed(Buffer.concat([head, tail]));
}

function flipped(frame: Uint8Array | undefined, from: number, random: Seeded): Uint8Array {
  const copy = new Uint8Array(frame ?? []);
  if (copy.length <= from) return copy;
  const at = random.int(from, copy.length - 1);
  copy[at] = (copy[at] as number) ^ (1 << random.int(0, 7));
  return copy;
}

function noise(length: number, random: Seeded): Uint8Array {
  return Uint8Array.from({ length }, () => random.int(0, 255));
}

const fields = [
  [2, 1],
  [3, 1],
  [4, 4],
  [8, 2],
  [10, 2],
  [12, 4],
  [16, 4],
  [20, 4],
  [24, 2],
  [26, 2],
  [28, 4],
] as const;

/** Sets one header field to a nearby or arbitrary value, and recomputes the checksums. */
function withHeaderField(frame: Uint8Array | undefined, random: Seeded): Uint8Array {
  const copy = new Uint8Array(frame ?? []);
  if (copy.length < frameHeaderBytes) return copy;
  const [at, width] = random.pick(fields);
  const isNear = random.chance(0.5);
  for (let byte = at; byte < at + width; byte += 1) {
    if (!isNear) copy[byte] = random.pick([0, 1, 2, 255, random.int(0, 255)]);
  }
  if (isNear) copy[at] = (copy[at] as number) + random.pick([-1, 1, 2]);
  return resealed(copy);
}

/** Replaces a frame's body. */
function withBody(frame: Uint8Array | undefined, body: Uint8Array): Uint8Array {
  const copy = new Uint8Array(frameHeaderBytes + ((body.length + 7) & ~7));
  copy.set((frame ?? new Uint8Array(0)).subarray(0, frameHeaderBytes));
  copy.set(body, frameHeaderBytes);
  new DataView(copy.buffer).setUint32(4, body.length, true);
  return resealed(copy);
}

/** Recomputes both checksums, if the frame is long enough to have them. */
function resealed(frame: Uint8Array): Uint8Array {
  const copy = new Uint8Array(frame);
  if (copy.length < frameHeaderBytes) return copy;
  const view = new DataView(copy.buffer);
  if (copy.length > frameHeaderBytes) view.setUint32(32, crc32(copy.subarray(frameHeaderBytes)), true);
  view.setUint32(36, crc32(copy.subarray(0, 36)), true);
  return copy;
}

/** Generates bytes that resemble MessagePack, with valid type tags but sometimes wrong lengths. */
export function randomMsgpack(random: Seeded, depth: number): Uint8Array {
  const kind = random.int(0, 9);
  const nested = (count: number): Uint8Array[] => Array.from({ length: count }, () => randomMsgpack(random, depth - 1));
  if (depth > 0 && kind < 4) {
    const count = random.int(0, 5);
    return Buffer.concat([Buffer.of(0x90 | (random.chance(0.05) ? 15 : count)), ...nested(count)]);
  }
  if (depth > 0 && kind < 6) {
    const count = random.int(0, 3);
    const keys = ["a", "b", "c", "__proto__", "constructor", "then", "toJSON", "length"].map(shortString);
    const pairs = nested(count).flatMap((value) => [random.chance(0.9) ? random.pick(keys) : noise(1, random), value]);
    return Buffer.concat([Buffer.of(0x80 | count), ...pairs]);
  }
  if (kind === 6) return shortString("x".repeat(random.int(0, 20)));
  if (kind === 7) return Buffer.concat([Buffer.of(random.int(0xc0, 0xdf)), noise(random.int(0, 12), random)]);
  if (kind === 8) return Buffer.of(random.int(0, 255));
  return Buffer.of(random.int(0, 0x7f));
}

function shortString(value: string): Uint8Array {
  return Buffer.concat([Buffer.of(0xa0 | value.length), Buffer.from(value)]);
}
