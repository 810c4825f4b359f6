/** A route is one way to get a job to its handler. This measures any of them in the same way. */

import { fileURLToPath } from "node:url";
import { concurrency, createPayload } from "../peers/peer.ts";
import { type Column, measureCost, type Sample } from "../workload.ts";
import type { Order } from "./job.ts";

/** Runs the jobs of one queue, which starts out paused. */
export interface Lane {
  enqueue(order: Order): Promise<unknown>;
  /** Resumes the queue until `count` jobs have completed. Once it's running, `fill` can enqueue them. */
  drain(count: number, fill?: () => Promise<void>): Promise<void>;
  /** Resumes the queue for good. Returns a function that enqueues a job, and resolves to its result. */
  open(): Promise<(order: Order) => Promise<unknown>>;
}

export interface Route {
  readonly wide: Lane;
  /** Has a concurrency of 1. */
  readonly serial: Lane;
}

export const jobPath = fileURLToPath(new URL("./job.js", import.meta.url));
/** The threads or processes in a pool. */
export const poolSize = 2;
export const computeMs = 5;

const rates = "Jobs of 2 KB";
const shapes = "Other jobs";
const cpu = "CPU per 1,000 jobs of 2 KB";

export const routeColumns = {
  steady: { title: "Enqueue and run at once", unit: "/s", table: rates },
  enqueue: { title: "Enqueue", unit: "/s", table: rates },
  drain: { title: "Drain", unit: "/s", table: rates },
  serial: { title: "Drain, one at a time", unit: "/s", table: rates },
  trip: { title: "Enqueue to result", unit: "/s", table: rates },
  tinyEnqueue: { title: "Enqueue, tiny", unit: "/s", table: shapes },
  tinyDrain: { title: "Drain, tiny", unit: "/s", table: shapes },
  largeEnqueue: { title: "Enqueue, 10 KB", unit: "/s", table: shapes },
  largeDrain: { title: "Drain, 10 KB", unit: "/s", table: shapes },
  busyDrain: { title: `Drain, ${computeMs} ms each`, unit: "/s", table: shapes },
  enqueueCpu: { title: "Enqueue", unit: "ms", table: cpu },
  drainCpu: { title: "Drain", unit: "ms", table: cpu },
  tripCpu: { title: "Enqueue to result", unit: "ms", table: cpu },
} satisfies Record<string, Column>;

/** Measures `count` jobs of 2 KB after a warm-up of as many, and fewer of each other kind. */
export async function measureRoute({ wide, serial }: Route, count: number): Promise<Sample> {
  const order = (number: number) => createPayload(number, 2);
  await measureBacklog(wide, count, order);
  const usual = await measureBacklog(wide, count, order);
  const steady = await measureCost(count, () => wide.drain(count, () => enqueueAll(wide, count, order)));
  const tiny = await measureBacklog(wide, count / 2, createPayload);
  const large = await measureBacklog(wide, count / 4, (number) => createPayload(number, 10));
  const busy = await measureBacklog(wide, 100, (number) => ({ ...order(number), computeMs }));
  const single = await measureBacklog(serial, count / 10, order);

  const runOne = await wide.open();
  const runInTurn = async (tripCount: number): Promise<void> => {
    for (let number = 0; number < tripCount; number++)
      if ((await runOne(order(number))) !== number) throw new Error(`Job ${number} has another's result`);
  };
  await runInTurn(800);
  const trips = await measureCost(500, runInTurn);

  return {
    steady: steady.rate,
    enqueue: usual.enqueue.rate,
    drain: usual.drain.rate,
    serial: single.drain.rate,
    trip: trips.rate,
    tinyEnqueue: tiny.enqueue.rate,
    tinyDrain: tiny.drain.rate,
    largeEnqueue: large.enqueue.rate,
    largeDrain: large.drain.rate,
    busyDrain: busy.drain.rate,
    enqueueCpu: usual.enqueue.cpuUs,
    drainCpu: usual.drain.cpuUs,
    tripCpu: trips.cpuUs,
  };
}

async function measureBacklog(lane: Lane, count: number, createOrder: (number: number) => Order) {
  const enqueue = await measureCost(count, () => enqueueAll(lane, count, createOrder));
  return { enqueue, drain: await measureCost(count, () => lane.drain(count)) };
}

function enqueueAll(lane: Lane, count: number, createOrder: (number: number) => Order): Promise<void> {
  return callEach(count, concurrency, (number) => lane.enqueue(createOrder(number)));
}

/** Calls `action` with each number below `count`, from several callers that each wait for their last call. */
export async function callEach(
  count: number,
  callerCount: number,
  action: (number: number) => Promise<unknown>,
): Promise<void> {
  const numbers = Array.from({ length: count }).keys();
  const caller = async (): Promise<void> => {
    for (const number of numbers) await action(number);
  };
  await Promise.all(Array.from({ length: callerCount }, caller));
}
