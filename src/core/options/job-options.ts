/** Reads the arguments of `enqueue`, for runtimes, clients, the socket and the command line. */

import { describe } from "../../primitives/describe.ts";
import { reservedPrefix, tenantSeparator } from "../model/ids.ts";
import { readSchema, type StandardSchema } from "../model/payload.ts";
import { readTaskLimit, type TaskLimit } from "../policy/task-limit.ts";
import { isPlainObject, optionError, type RawOptions, readOptions } from "./option-parser.ts";
import { inheritedPolicies, jobPolicies } from "./option-table.ts";
import type { AttemptOptions, PlainData, RetryOptions } from "./options.ts";
import { readTaskName } from "./target-options.ts";

/** How runs of a task are executed, unless the timer or job says otherwise. */
export interface TaskOptions extends AttemptOptions {
  /**
   * Each timer and job of the task has these tags, besides its own. Existing ones get the tags when their next attempt
   * starts.
   */
  readonly tags?: readonly string[] | undefined;
  /** Runs of the task that this process executes at a time, from 1 to 10,000; default as many as it may execute at all. */
  readonly concurrency?: number | undefined;
  /**
   * How many runs may begin in a span of time, over all processes and workers: `"10/1m"` is at most 10 in any minute. At most 10,000 runs.
   * Further attempts count, too.
   */
  readonly rate?: string | undefined;
  /** A schema of zod, valibot, arktype, …: payloads are checked when this process makes a job or timer, and before they run. */
  readonly payload?: StandardSchema | undefined;
}

/** How a worker executes a task. The server decides about timeouts, and about retries unless `retry.when` does. */
export type WorkerTaskOptions = Pick<TaskOptions, "payload" | "tags" | "concurrency" | "rate"> & {
  readonly retry?: Pick<RetryOptions, "when"> | undefined;
};

/** How a job is made. */
export interface JobOptions extends AttemptOptions {
  /** The id of its timer. If a timer with this id exists, no new job is made. Default: a new id. */
  readonly id?: string | undefined;
  /** Words by which `search` finds the job, as the `tags` of a timer. */
  readonly tags?: readonly string[] | undefined;
}

/** One of several jobs that are made together. */
export interface Job<Payload = unknown> extends JobOptions {
  readonly task: string;
  readonly payload?: (Payload & PlainData<Payload>) | undefined;
}

/** A request to make a job. The values of its options have not been checked yet. */
export interface JobRequest {
  readonly id: unknown;
  readonly options: RawOptions & { readonly task: string };
}

/** The source of new ids. */
interface RandomBytes {
  bytes(count: number): Uint8Array;
}

const workerTaskNames: ReadonlySet<string> = new Set(["payload", "tags", "concurrency", "rate", "retry"]);
const taskNames: ReadonlySet<string> = new Set([...workerTaskNames, ...inheritedPolicies.map(({ name }) => name)]);
const jobNames: ReadonlySet<string> = new Set(["task", "id", ...jobPolicies.map(({ name }) => name)]);
/** For a single job, the task and payload are separate arguments. */
const optionNames: ReadonlySet<string> = new Set([...jobNames].filter((name) => name !== "task" && name !== "payload"));
const later = new Set(["after", "at", "cron", "every", "delay", "startafter", "runat", "run_at"]);
const laterHint = 'enqueue() is for now; write schedule(id, { task: "remind", after: "2d", payload }) for later';
/** The most jobs of one call. */
export const jobsMax = 1_000;
/** An id begins with the name of its task, unless that is longer. */
const nameCharsMax = 40;
const randomCount = 12;
const colon = 0x3a;
const idCharacters = "ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789-_";

/** The options of a task. `attempts` are those of its runs, their values not yet checked. */
export interface TaskSettings {
  readonly schema: StandardSchema | undefined;
  readonly limit: TaskLimit | undefined;
  readonly attempts: RawOptions;
}

/** Reads the options of a task; with `isOfWorker` those of a `Worker`. Throws `KRON_OPTION_INVALID`. */
export function readTaskOptions(task: string, options: unknown, isOfWorker = false): TaskSettings {
  const names = isOfWorker ? workerTaskNames : taskNames;
  const raw = readOptions(options, "the options of a task", "", names);
  const { payload, concurrency, rate, ...attempts } = raw;
  return { schema: payload === undefined ? undefined : readSchema(payload), limit: readTaskLimit(task, raw), attempts };
}

/** Reads one job. `random` is for its id, if it has none. Throws `KRON_OPTION_INVALID`. */
export function readJob(task: unknown, payload: unknown, options: unknown, random: RandomBytes): JobRequest {
  // Most jobs have no options.
  if (options === undefined) {
    const name = readTaskName(task, "the task of a job");
    return { id: newId(name, random), options: { task: name, payload } };
  }
  return requestOf({ ...readNow(options, "the options of a job", optionNames), task, payload }, random);
}

/** Reads the arguments of `task`: a name that is not in `known`, options or none, and a function. Throws `KRON_OPTION_INVALID`. */
export function readTaskArguments(
  name: unknown,
  given: readonly unknown[],
  known: ReadonlyMap<string, unknown>,
): { readonly task: string; readonly options: unknown; readonly callback: unknown } {
  const [options, callback] = given.length > 1 ? given : [{}, given[0]];
  const task = readTaskName(name, "the name of a task");
  if (typeof callback !== "function") {
    throw optionError("task", `Expected a function for the task "${task}", got ${describe(callback)}`);
  }
  if (known.has(task)) throw optionError("task", `Expected one function for the task "${task}", got another`);
  return { task, options, callback };
}

/** Reads the arguments of `enqueue`: a list of jobs, or a task with its payload and options. */
export function readEnqueue(
  { 0: first, 1: payload, 2: options }: readonly unknown[],
  random: RandomBytes,
): JobRequest[] {
  return Array.isArray(first) ? readJobs(first, random) : [readJob(first, payload, options, random)];
}

/** Whether the caller gave no job an id, so that all ids are new. `readEnqueue` must have accepted these arguments. */
export function hasNoIds(first: string | readonly Job[], options: unknown): boolean {
  if (typeof first === "string") return (options as JobOptions | undefined)?.id === undefined;
  return first.every(({ id }) => id === undefined);
}

/** Reads a list of jobs, as `readJob` does. */
export function readJobs(jobs: unknown, random: RandomBytes): JobRequest[] {
  if (!Array.isArray(jobs)) throw optionError("jobs", `Expected a list of jobs, got ${describe(jobs)}`);
  if (jobs.length <= jobsMax) return Array.from(jobs, (job) => requestOf(readNow(job, "a job", jobNames), random));
  const hint = "Make several calls; each creates all of its jobs or none";
  throw optionError("jobs", `Expected at most ${jobsMax} jobs in one call, got ${jobs.length}`, hint);
}

function readNow(options: unknown, what: string, names: ReadonlySet<string>): RawOptions {
  if (isPlainObject(options)) {
    const name = Object.keys(options).find((key) => later.has(key.toLowerCase()));
    if (name !== undefined) throw optionError(name, `Expected a job without ${name}, got one`, laterHint);
  }
  return readOptions(options, what, "", names);
}

function requestOf({ id, ...options }: RawOptions, random: RandomBytes): JobRequest {
  const task = readTaskName(options.task, "the task of a job");
  return { id: id ?? newId(task, random), options: { ...options, task } };
}

/** The part of a generated job ID before the colon: the task's name, or `job` if that would make the ID invalid or unwieldy. */
export function jobIdPrefix(task: string): string {
  const isUsable =
    task.length <= nameCharsMax && !task.includes(tenantSeparator) && !`${task}:`.startsWith(reservedPrefix);
  return isUsable ? task : "job";
}

function newId(task: string, random: RandomBytes): string {
  const head = jobIdPrefix(task);
  const bytes = random.bytes(randomCount);
  const units = new Array<number>(head.length + 1 + randomCount);
  for (let at = 0; at < head.length; at++) units[at] = head.charCodeAt(at);
  units[head.length] = colon;
  for (let at = 0; at < randomCount; at++) {
    units[head.length + 1 + at] = idCharacters.charCodeAt((bytes[at] as number) % idCharacters.length);
  }
  // In one piece, as a string of several is slow to read.
  return String.fromCharCode(...units);
}
