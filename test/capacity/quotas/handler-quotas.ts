/** The quotas that a handler can run into. This file is also the module that runs them in a thread. */

import { setTimeout as sleep } from "node:timers/promises";
import { z } from "zod";
import { defineTask, type JobHistoryEntry, kron, type RunContext } from "../../../src/index.ts";
import { type Api, around, nameOf, outcomeOf, type Quota } from "./quota.ts";

export interface HandlerQuota extends Quota {
  /** A string that it returns is the outcome. Otherwise that's the code that its job died of, or "ok". */
  readonly run: (size: number, context: RunContext, api: Api) => unknown;
  /** For a limit that doesn't fail the job, whether its run has lost something. */
  readonly isCut?: (run: JobHistoryEntry, size: number) => boolean;
}

export interface Probe {
  readonly name: string;
  readonly size: number;
}

const [kib, mib] = [2 ** 10, 2 ** 20];
const text = (length: number) => "x".repeat(length);
/** They're all the same object, so the caller needs next to no memory for them. */
const times = <Item>(count: number, item: Item): Item[] => Array(count).fill(item);
/** It takes 250 KB to store, and 16 MB to decode. */
export const emptyObjects = times(250_000, {});

/** No process runs this task. */
const parked = { task: "parked", after: "1d" };
const slowSchema = z.number().refine((seconds) => sleep(seconds * 1_000, true, { ref: false }));
const slow = defineTask("slow", { schema: slowSchema });

const batches = (row: string, call: (jobs: object[], context: RunContext, api: Api) => unknown): HandlerQuota[] => [
  {
    row,
    unit: "jobs",
    sizes: around(10_000),
    refusal: "KRON_OPTION_INVALID",
    run: (size, context, api) => call(times(size, {}), context, api),
  },
  {
    row,
    unit: "megabytes",
    sizes: around(8),
    refusal: "KRON_PAYLOAD_INVALID",
    run: (size, context, api) => call(times(size, { payload: text(1_000_000) }), context, api),
  },
];

const enqueueMany = (jobs: object[], _: RunContext, api: Api) =>
  outcomeOf(() => api.enqueueMany(jobs.fill({ ...parked, ...jobs[0] }) as (typeof parked)[]));
const invokeMany = (jobs: object[], context: RunContext) =>
  context.invokeMany("children", jobs.fill({ task: "child", ...jobs[0] }) as { task: string }[]).then(() => undefined);

export const handlerQuotas: readonly HandlerQuota[] = [
  {
    row: "A job or timer ID",
    unit: "bytes",
    sizes: around(1_024),
    refusal: "KRON_ID_INVALID",
    run: (size, _, api) => outcomeOf(() => api.enqueue("parked", null, { id: text(size) })),
  },
  {
    row: "A payload",
    unit: "bytes",
    sizes: around(4 * mib, 8),
    refusal: "KRON_PAYLOAD_INVALID",
    run: (size, _, api) => outcomeOf(() => api.enqueue("parked", text(size))),
  },
  {
    row: "A payload",
    unit: "a child's bytes",
    sizes: around(4 * mib, 8),
    refusal: "KRON_PAYLOAD_INVALID",
    run: (size, { invoke }) => invoke("child", "child", text(size)),
  },
  {
    row: "A result",
    unit: "bytes",
    sizes: around(256 * kib, 16),
    refusal: "cut",
    run: (size) => [text(size)],
    isCut: ({ result, resultOmittedReason }) => result === undefined && resultOmittedReason !== undefined,
  },
  {
    row: "A run's progress",
    unit: "bytes",
    sizes: around(4 * kib, 16),
    refusal: "cut",
    run: (size, { progress }) => progress({ a: text(size) }),
    isCut: ({ progress, log }) => progress === undefined && log?.[0]?.level === "warn",
  },
  {
    row: "A run's stored log",
    unit: "lines",
    sizes: around(100),
    refusal: "cut",
    run(size, { log }) {
      for (let line = 1; line <= size; line++) log.info(`${line}`);
    },
    isCut: ({ log = [] }, size) =>
      log.filter(({ message }) => Number(message) > 0).length < size && log.at(-1)?.message === `${size}`,
  },
  {
    row: "A job's steps and waits",
    unit: "parallel steps",
    sizes: around(10_000),
    refusal: "KRON_LIMIT_REACHED",
    run: (size, { step }) => Promise.all(times(size, 0).map((_, at) => step(`s${at}`, () => undefined))),
  },
  {
    row: "A job's steps and waits",
    unit: "results of 100 KB",
    sizes: around(10),
    refusal: "KRON_LIMIT_REACHED",
    run: (size, { step }) => Promise.all(times(size, text(100_000)).map((each, at) => step(`s${at}`, () => each))),
  },
  ...batches("Children in one `invokeMany`", invokeMany),
  ...batches("Jobs in one `enqueueMany`", enqueueMany),
  {
    row: "A job's dependencies",
    unit: "IDs",
    sizes: around(10_000),
    refusal: "KRON_OPTION_INVALID",
    async run(size, _, api) {
      const dependency = await api.enqueue("parked");
      return outcomeOf(() => api.enqueue("parked", null, { dependsOn: times(size, dependency) }));
    },
  },
  {
    row: "A call's jobs or outcomes, once decoded",
    unit: "children's payloads of 16 MB",
    sizes: around(4),
    refusal: "KRON_PAYLOAD_INVALID",
    modes: ["inline", "module", "PostgreSQL"],
    run: (size, context) => invokeMany(times(size, { payload: emptyObjects }), context),
  },
  {
    row: "A call's jobs or outcomes, once decoded",
    unit: "children's results of 16 MB",
    sizes: [4, 5, 20],
    refusal: "KRON_LIMIT_REACHED",
    run: (size, context) => invokeMany(times(size, { task: "large" }), context),
  },
  {
    row: "An HTTP request or outbox row",
    unit: "children with 10,000 objects",
    sizes: around(29),
    refusal: "KRON_PAYLOAD_INVALID",
    modes: ["Worker"],
    run: (size, context) => invokeMany(times(size, { payload: times(10_000, {}) }), context),
  },
  {
    row: "An HTTP request or outbox row",
    unit: "children with 1.2 MB of JSON",
    sizes: around(10),
    refusal: "KRON_PAYLOAD_INVALID",
    modes: ["Worker"],
    run: (size, context) => invokeMany(times(size, { payload: "\0".repeat(200_000) }), context),
  },
  {
    row: "A rate's count, or a job's `cost`",
    unit: "a job's cost",
    sizes: around(1e9),
    refusal: "KRON_OPTION_INVALID",
    run: (cost, _, api) => outcomeOf(() => api.enqueue("parked", null, { cost })),
  },
  {
    row: "Validating a call with an async schema",
    unit: "seconds for a job",
    sizes: around(30, 3),
    refusal: "KRON_PAYLOAD_INVALID",
    isIdle: true,
    run: (size, _, api) => outcomeOf(() => api.enqueue(slow, size, { after: "1d" })),
  },
  {
    row: "Validating a call with an async schema",
    unit: "seconds for a child",
    sizes: around(30, 3),
    refusal: "KRON_PAYLOAD_INVALID",
    isIdle: true,
    run: (size, { invoke }) => invoke("child", defineTask("child", { schema: slowSchema }), size),
  },
];

export function probe(context: RunContext<Probe>, api: Api = kron): unknown {
  const { name, size } = context.payload;
  return handlerQuotas.find((quota) => nameOf(quota) === name)?.run(size, context, api);
}
