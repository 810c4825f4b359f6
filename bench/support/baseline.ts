/** Baselines for what the disk itself can do: a loop of `write` and `fdatasync` on a preallocated file. */

import { closeSync, fdatasync, rmSync, writeSync } from "node:fs";
import { join } from "node:path";
import { Packr } from "msgpackr";
import { Kind } from "../../src/core/model/record.ts";
import { openFilled } from "./filled-file.ts";

const packr = new Packr({ useRecords: false });

/**
 * Returns records per second for a minimal group-commit log with `inFlight` closed-loop callers. Records are encoded with msgpackr into one
 * buffer, which is flushed with a single write and fdatasync.
 */
export async function measureBareLog(directory: string, inFlight: number, durationMs: number): Promise<number> {
  const buffer = new Uint8Array(inFlight * 64);
  const path = join(directory, "append-baseline");
  const file = openFilled(path, Math.max(16 << 20, buffer.length * 16));
  const endMs = performance.now() + durationMs;
  let bytes = 0;
  let waiting: (() => void)[] = [];
  let records = 0;
  const append = (record: unknown): Promise<void> => {
    const packed = packr.pack(record);
    buffer.set(packed, bytes);
    bytes += packed.length;
    if (waiting.length === 0) setImmediate(flush);
    return new Promise((resolve) => waiting.push(resolve));
  };
  const flush = (): void => {
    const done = waiting;
    writeSync(file, buffer, 0, bytes, 0);
    waiting = [];
    bytes = 0;
    fdatasync(file, () => {
      for (const resolve of done) resolve();
    });
  };
  const call = async (caller: number): Promise<void> => {
    while (performance.now() < endMs) {
      await append([Kind.RUN_DUE, caller, 1_763_911_503_123, 0, 0, 1]);
      records += 1;
    }
  };
  const startMs = performance.now();
  await Promise.all(Array.from({ length: inFlight }, (_, caller) => call(caller)));
  const rate = (records * 1_000) / (performance.now() - startMs);
  closeSync(file);
  rmSync(path);
  return rate;
}

/** Writes and syncs `bytes` repeatedly for `durationMs`, and returns each latency in microseconds. */
export async function measureSyncLatenciesUs(directory: string, bytes: number, durationMs: number): Promise<number[]> {
  const path = join(directory, "baseline");
  const preallocated = Math.max(16 << 20, bytes * 64);
  const file = openFilled(path, preallocated);
  const buffer = new Uint8Array(bytes).fill(0x5a);
  const latencies: number[] = [];
  const endMs = performance.now() + durationMs;
  let position = 0;
  while (performance.now() < endMs) {
    const startMs = performance.now();
    if (position + bytes > preallocated) position = 0;
    writeSync(file, buffer, 0, bytes, position);
    position += bytes;
    await new Promise<void>((resolve, reject) => fdatasync(file, (error) => (error ? reject(error) : resolve())));
    latencies.push((performance.now() - startMs) * 1_000);
  }
  closeSync(file);
  rmSync(path);
  return latencies;
}
