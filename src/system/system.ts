/**
 * The real clock, randomness, and turns of the event loop. This is the only file of `src` that uses `Date`, `performance`, `setTimeout` and
 * `setImmediate`. All others are given a `Clock` and a `Random`.
 */

import { randomBytes } from "node:crypto";
import type { CancelWait, Clock, Random } from "../ports.ts";
import { assert } from "../primitives/assert.ts";

// Read when Kron is loaded, so that fake timers of a test do not stop the disk and the event loop.
const { clearImmediate, clearTimeout, setImmediate, setTimeout } = globalThis;
const sinceStartMs = performance.now.bind(performance);

/** The longest wait of a clock. Node would end a longer one at once. */
export const waitMsMax = 2 ** 31 - 1;

/** Requests for up to this many bytes are for ids; secrets are longer. */
const fewBytesMax = 12;
const drawnBytes = 6_000;

/** The machine's monotonic time minus `performance.now()`, which starts again in each thread. */
const originMs = readOriginMs();

/**
 * The clock of this machine.
 *
 * Monotonic time is the same in all threads and processes of the machine, to within microseconds. It does not pass while the machine is
 * suspended (Linux, macOS). A wait may end up to a millisecond early by `monotonicMs`, as Node counts whole milliseconds, so check the
 * clock again.
 */
export function systemClock(): Clock {
  return { nowMs: () => Date.now(), monotonicMs: () => sinceStartMs() + originMs, wakeAfter: waitFor };
}

/** Randomness of the operating system, suitable for tokens. */
export function systemRandom(): Random {
  // A system call takes microseconds, and each job has a random id, so short ids share one call.
  let drawn = new Uint8Array(0);
  let at = 0;
  const draw = (count: number): Uint8Array => {
    // A copy, as a small Buffer would be part of a pool that other code can read.
    if (count > fewBytesMax) return new Uint8Array(randomBytes(count));
    if (at + count > drawn.length) {
      drawn = new Uint8Array(randomBytes(drawnBytes));
      at = 0;
    }
    const bytes = new Uint8Array(count);
    // For so few bytes, `slice` and `fill` take several times as long.
    for (let i = 0; i < count; i++, at++) {
      bytes[i] = drawn[at] as number;
      drawn[at] = 0;
    }
    return bytes;
  };
  return { bytes: draw };
}

/** An id or secret that nothing else has, as hexadecimal digits: two for each of the random `bytes`. */
export function randomId(random: Random, bytes = fewBytesMax): string {
  return Buffer.from(random.bytes(bytes)).toString("hex");
}

/** Microseconds of the clock that systemd calls monotonic, from the start of the machine. */
export function machineMonotonicUs(): bigint {
  return process.hrtime.bigint() / 1_000n;
}

/** The `Date` of an instant in epoch milliseconds. */
export function toDate(ms: number): Date {
  return new Date(ms);
}

/** The epoch milliseconds of a date in a header of HTTP, such as `Sun, 06 Nov 1994 08:49:37 GMT`; NaN for other text. */
export function httpDateMs(text: string): number {
  return text.endsWith(" GMT") ? Date.parse(text) : Number.NaN;
}

/**
 * Resolves in a later turn of the event loop: after all promises that can already settle, and after the callbacks of completed input and
 * output.
 */
export function nextTurn(): Promise<void> {
  return new Promise((resolve) => {
    setImmediate(resolve);
  });
}

/**
 * Calls `run` after the callbacks and promises of this turn. A microtask would be too early, as callers that continue after promises have
 * not acted yet. A timer of 0 ms would be a millisecond late.
 */
export function atEndOfTurn(run: () => void): CancelWait {
  const immediate = setImmediate(run);
  return () => clearImmediate(immediate);
}

function readOriginMs(): number {
  let origin = 0;
  let narrowestMs = Number.POSITIVE_INFINITY;
  // Another thread may run between the two reads, so the best of several counts.
  for (let look = 0; look < 8; look++) {
    const beforeMs = performance.now();
    const machineMs = Number(process.hrtime.bigint()) / 1e6;
    const tookMs = performance.now() - beforeMs;
    if (tookMs >= narrowestMs) continue;
    narrowestMs = tookMs;
    origin = machineMs - beforeMs - tookMs / 2;
  }
  return origin;
}

function waitFor(delayMs: number, wake: () => void, keepAlive = true): CancelWait {
  assert(delayMs >= 0 && delayMs <= waitMsMax, "a wait is between 0 and 2^31 - 1 ms");
  // Node ignores fractions, which would end a wait too early.
  const timer = setTimeout(wake, Math.ceil(delayMs));
  if (!keepAlive) timer.unref();
  return () => clearTimeout(timer);
}
