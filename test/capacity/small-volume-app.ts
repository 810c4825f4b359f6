/**
 * An app that holds its backlog at the limit. Its argument is a `Round` as JSON. It sends a message once it has done the
 * round's work, and carries on until it's killed. It exits at the first sign that the disk is full.
 */

import { randomBytes } from "node:crypto";
import { fstatSync, openSync, writeSync } from "node:fs";
import { until } from "../../scripts/harness/deadline.ts";
import { quiet } from "../../scripts/harness/quiet.ts";
import { codeOf } from "../../src/primitives/errors.ts";
import { Kron, type KronOptions } from "../support/shipped.ts";

export interface Round {
  /**
   * - `flow`: jobs finish out of order, and some fail or die.
   * - `outage`: every attempt fails, with a long error.
   * - `bursts`: the backlog drains, and then refills at once.
   * - `drain`: nothing is added.
   */
  readonly kind: "flow" | "outage" | "bursts" | "drain";
  readonly options: KronOptions;
  readonly payloadBytes: number;
  readonly attemptCount: number;
  /** Each has a byte per job, which is set once it's acknowledged, or has succeeded. */
  readonly ledgers: { readonly accepted: string; readonly finished: string };
}

const { kind, options, payloadBytes, attemptCount, ledgers }: Round = JSON.parse(process.argv[2] ?? "");
const accepted = openSync(ledgers.accepted, "r+");
const finished = openSync(ledgers.finished, "r+");
const batchSize = Math.ceil(400_000 / (payloadBytes + 200));
// The last process may have stored a batch that it never saw acknowledged.
let nextNumber = fstatSync(accepted).size + batchSize;
let attempts = 0;

const kron = new Kron({ ...options, concurrency: 100, logger: { ...quiet, warn: onNotice, error: onNotice } });
const retry = { maxAttempts: 1_000, base: "100ms", maxDelay: "1s", maxInterruptions: 100 };
const upload = kron.task<{ number: number; data: Uint8Array }>("upload", { retry }, ({ payload, attempt }) => {
  if (++attempts === attemptCount && kind !== "drain") process.send?.("done");
  if (kind === "outage" || (kind === "flow" && attempt === 1 && payload.number % 10 === 0)) fail();
  writeSync(finished, Uint8Array.of(1), 0, 1, payload.number);
});
const doomed = kron.task<Uint8Array>("doomed", { retry: false }, fail);

process.on("disconnect", () => process.exit(1));
await kron.start({ setup: async () => void (await upload.queue.pause()) });
await (kind === "drain" ? finish() : holdAtLimit());

async function holdAtLimit(): Promise<never> {
  for (;;) {
    while (await tryEnqueue());
    await upload.queue.resume();

    // Pausing lets the producer catch up, however fast the jobs run.
    const target = attempts + attemptCount / 10;
    await (kind === "bursts" ? untilDrained() : until(() => attempts >= target, "jobs run"));
    await upload.queue.pause();
  }
}

async function finish(): Promise<void> {
  await upload.queue.resume();
  await untilDrained();
  await kron.checkpoint();
  await kron.shutdown();
  process.send?.("done");
}

/** Resolves to false if the backlog is full. */
async function tryEnqueue(): Promise<boolean> {
  // Those with the lower priority stay behind, and keep the payload files sparse.
  const jobs = Array.from({ length: batchSize }, (_, at) => ({
    payload: { number: nextNumber + at, data: randomBytes(payloadBytes) },
    priority: (nextNumber + at) % 3 === 0 ? 0 : 1,
  }));

  try {
    await upload.enqueueMany(jobs);
    writeSync(accepted, Buffer.alloc(batchSize, 1), 0, batchSize, nextNumber);
    nextNumber += batchSize;
    if (kind === "flow") await doomed.enqueue(randomBytes(8_000));
    return true;
  } catch (error) {
    if (codeOf(error) !== "KRON_BACKLOG_FULL") throw error;
    return false;
  }
}

async function untilDrained(): Promise<void> {
  const isDrained = async () =>
    (await kron.queues()).every((queue) => queue.waiting + queue.scheduled + queue.running + queue.retrying === 0);
  await until(isDrained, "the backlog has drained", 300_000);
}

function fail(): never {
  throw new Error(`503 ${randomBytes(1_500).toString("base64")}`);
}

function onNotice(fields: object, message?: string): void {
  if (!("kind" in fields && /-failed|-not-|disk/.test(String(fields.kind)))) return;

  writeSync(process.stderr.fd, `${message}: ${JSON.stringify(fields)}\n`);
  process.exit(1);
}
