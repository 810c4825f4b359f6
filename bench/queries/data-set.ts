/** The jobs and timers that the `queries` workload reads: ten tasks, a thousand customers, and one job in a hundred dead. */

import { stableHash } from "../../src/primitives/hash.ts";

export interface Size {
  readonly finishedCount: number;
  readonly waitingCount: number;
  readonly timerCount: number;
  /** Each line of a payload is about 100 bytes. */
  readonly lineCount: number;
}

export interface Payload {
  readonly number: number;
  readonly to: string;
  readonly body: string;
}

export const tasks = Array.from({ length: 10 }, (_, number) => `task-${number}`);
export const batchSize = 1_000;
const zones = ["UTC", "America/New_York", "Europe/Berlin", "Asia/Tokyo"];

/** The same sequence in every run. */
let drawCount = 0;
const draw = (): number => stableHash(String(drawCount++));
const pick = (values: readonly string[]): string => values[draw() % values.length] as string;

const words = Array.from({ length: 2_000 }, () => (draw() % 2 ** 30).toString(36));
const lines = Array.from({ length: 500 }, () => Array.from({ length: 14 }, () => pick(words)).join(" "));

/** Ten times the jobs get a tenth of the payload, so that filling them takes a minute rather than ten. */
export function sizeOf(isTenfold: boolean, scale: number): Size {
  const factor = scale * (isTenfold ? 10 : 1);
  const lineCount = isTenfold ? 2 : 21;
  return { finishedCount: 200_000 * factor, waitingCount: 100_000 * factor, timerCount: 20_000 * factor, lineCount };
}

export function jobOf(prefix: string, number: number, { lineCount, finishedCount }: Size) {
  const body = Array.from({ length: lineCount }, () => pick(lines)).join("\n");
  return {
    id: `${prefix}-${number}`,
    task: tasks[number % tasks.length] as string,
    // A customer has 200 finished jobs at any size.
    group: `customer-${Math.floor(number / 10) % (finishedCount / 200)}`,
    tags: [`order:${prefix}${number}`],
    payload: { number, to: `user${number}@example.org`, body } satisfies Payload,
  };
}

export function itemOf(number: number) {
  const cron = `${number % 60} ${Math.floor(number / 60) % 24} * * *`;
  const task = tasks[number % tasks.length] as string;
  return { cron, timezone: zones[number % zones.length] as string, task, payload: { customer: number } };
}

export function handle({ number }: Payload): { readonly ok: number } {
  if (number % 100 === Math.floor(number / 100) % 10) throw new Error(`550 no such mailbox ${number}`);
  return { ok: number };
}

/** Calls `add` with the numbers below `count`, a batch at a time. */
export async function inBatches(count: number, add: (numbers: readonly number[]) => Promise<unknown>): Promise<void> {
  for (let from = 0; from < count; from += batchSize)
    await add(Array.from({ length: Math.min(batchSize, count - from) }, (_, at) => from + at));
}
