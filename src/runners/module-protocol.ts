/**
 * What a `ModuleRunner` and a pool of threads send each other. The pool is in the same process or in a host; the messages are the same.
 *
 * A batch is a list of orders of one module. One thread executes them one after another, and answers with the list of their ends.
 */

import { KronError } from "../core/errors.ts";
import type { LoggedError } from "../core/record.ts";
import { ownFile } from "../system/own-file.ts";
import type { LogLevel } from "./callback-context.ts";

/** Executes batches. It answers each `Batch` with exactly one `Answer`, and never during `send`. */
export interface BatchPool {
  /** Whether it takes batches. */
  readonly isReady: boolean;
  send(request: PoolRequest): void;
  /** Ends all threads. Resolves when they have ended, or soon if one cannot be ended. */
  close(): Promise<void>;
}

/** A message to a pool. `terminate` ends the thread of a batch by force. */
export type PoolRequest = Batch | Abort | { readonly kind: "terminate"; readonly id: number };

/** A message of a pool. */
export type PoolMessage = Step | Answer | Output | Trouble;

/** What a host sends: the messages of its pool, and its resident memory. Its first report says that it is ready. */
export interface HostReport {
  readonly messages: readonly PoolMessage[];
  readonly rssBytes: number;
}

/** Attempts of one module. */
export interface Batch {
  readonly kind: "batch";
  readonly id: number;
  readonly url: string;
  readonly exportName: string;
  /** Changes with the file. A thread that has loaded another version executes nothing, and is replaced. */
  readonly version: string;
  readonly maxHeapMb: number;
  /** Attempts after which the thread is replaced. */
  readonly runsMax: number;
  /** Whether the thread sends a `Step` before each attempt, and not only before the first. */
  readonly isStepwise: boolean;
  readonly orders: readonly BatchOrder[];
}

/** An order and the file for its output. A list is copied faster than an object. */
export type BatchOrder = readonly [
  outputPath: string | undefined,
  outputBytesMax: number,
  timerId: string,
  runId: string,
  attempt: number,
  maxAttempts: number,
  isManual: boolean,
  scheduledAtMs: number,
  dueAtMs: number,
  startedAtMs: number,
  missedCount: number,
  fencingToken: number,
  payload: unknown,
];

/** Asks the attempt at `index` of a batch to stop, or not to begin. */
export interface Abort {
  readonly kind: "abort";
  readonly id: number;
  readonly index: number | "all";
  readonly reason: LoggedError;
}

/** The next attempts of a batch have ended, and the one after them has begun at `atMs` on the monotonic clock of the machine. */
export interface Step {
  readonly kind: "step";
  readonly id: number;
  readonly ends: readonly BatchEnd[];
  readonly atMs: number;
  /** Whether that attempt takes long. The thread then begins no further one. */
  readonly isLast: boolean;
}

/** A batch is over. Attempts without an end have not begun, unless the thread was lost. */
export interface Answer {
  readonly kind: "answer";
  readonly id: number;
  /** The ends that no `Step` has reported. */
  readonly ends: readonly BatchEnd[];
  /** Mean duration of the attempts; absent if none was executed. */
  readonly eachMs?: number | undefined;
  /** Why the module could not be loaded. */
  readonly unusable?: LoggedError | undefined;
  /** Why the thread has ended without an answer. */
  readonly lost?: LoggedError;
}

/** How an attempt ended. `undefined` is a success without a result. */
export type BatchEnd =
  | undefined
  | { readonly kind: "succeeded"; readonly result: unknown; readonly note?: string }
  | { readonly kind: "failed" | "lost"; readonly error: LoggedError };

/** What the attempt at `index` of a batch reports, and text that belongs to no attempt under way. */
export type Output =
  | (OfAttempt & {
      readonly kind: "line";
      readonly level: LogLevel;
      readonly text: string;
      readonly fields?: object | undefined;
    })
  | (OfAttempt & { readonly kind: "progress"; readonly fraction: number; readonly note: string | undefined })
  | { readonly kind: "outside"; readonly runId: string | undefined; readonly text: string };

interface OfAttempt {
  readonly id: number;
  readonly index: number;
  readonly atMs: number;
}

/** An attempt caused an error after its end. */
export interface Trouble {
  readonly kind: "trouble";
  readonly runId: string | undefined;
  readonly error: LoggedError;
}

/** What a thread sends to its pool, over the port of its batch, or between batches over its `parentPort`. */
export type ThreadMessage =
  | Step
  | Trouble
  | { readonly kind: "loading" }
  /** The thread must be replaced. It does not finish its task, as piscina would then give it another. */
  | { readonly kind: "last"; readonly answer: Answer; readonly isExiting: boolean }
  /** `unread` counts such messages of the thread. The reader subtracts 1. */
  | { readonly kind: "output"; readonly output: Output; readonly unread: Int32Array };

/** The error for a module that cannot be used. The hint is also in the message, as the history keeps no hints. */
export function unusable(message: string, hint?: string, cause?: unknown): KronError {
  return new KronError("KRON_MODULE_UNUSABLE", hint === undefined ? message : `${message} (${hint})`, { cause, hint });
}

/** The path of the built file that a thread or a host starts with, or `otherwise`. Throws `KRON_MODULE_UNUSABLE` when a bundler left it out. */
export function entryPath(name: string, otherwise?: string): string {
  const path = ownFile(name, () => import.meta.url) ?? otherwise;
  if (path !== undefined) return path;
  throw new KronError("KRON_MODULE_UNUSABLE", "Modules cannot be executed: this application was bundled with Kron", {
    hint: "Leave kron-scheduler out of the bundle, for instance by esbuild --external:kron-scheduler",
  });
}
