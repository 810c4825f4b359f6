/**
 * What a `ModuleRunner` and a pool of threads send each other. The pool is in the same process or in a host; the messages are the same.
 *
 * A batch is a list of orders of one module. One thread executes them one after another. It sends a `Step` before each attempt, and an
 * `Answer` after the last one. So the runner always knows which attempt is under way.
 */

import { KronError } from "../core/errors.ts";
import { toLoggedError } from "../core/logged-error.ts";
import type { LoggedError } from "../core/record.ts";
import { pathOf } from "../system/file-path.ts";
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
  /** For each attempt its `OutputFile` and its `orderFields`. Lists are copied faster than objects. */
  readonly orders: readonly (readonly [path: string | undefined, bytesMax: number, ...fields: unknown[]])[];
}

/** The members of an order that a thread needs. */
export const orderFields = [
  ...["timerId", "runId", "attempt", "maxAttempts", "isManual", "missedCount", "fencingToken"],
  ...["scheduledAtMs", "dueAtMs", "startedAtMs", "payload"],
] as const;

/** The batch begins no further attempt. The one under way is asked to stop if it has `fencingToken`, or if that is absent. */
export interface Abort {
  readonly kind: "abort";
  readonly id: number;
  readonly fencingToken?: number;
  readonly reason: LoggedError;
}

/** A message of a pool. After `cut`, the batch begins no further attempt. */
export type PoolMessage = Step | Answer | Output | { readonly kind: "cut"; readonly id: number };

/**
 * The attempt under way, if any, has ended with `end`. The next one has begun at `atMs` on the monotonic clock of the machine. This is the
 * most frequent message, so it is a list.
 */
export type Step = [id: number, atMs: number, end?: BatchEnd];

/** A batch is over. The attempt under way, if any, has ended with `end` at `atMs`, unless its thread was lost. Later ones have not begun. */
export interface Answer {
  readonly kind: "answer";
  readonly id: number;
  readonly end?: BatchEnd;
  readonly atMs?: number;
  /** Why the thread has ended. */
  readonly lost?: LoggedError;
  /** Why the module could not be loaded. */
  readonly unusable?: LoggedError;
}

/** How an attempt ended. `undefined` is a success without a result. */
export type BatchEnd =
  | undefined
  | { readonly kind: "succeeded"; readonly result: unknown; readonly note?: string }
  | { readonly kind: "failed"; readonly error: LoggedError };

/** What the attempt under way reports. `outside` is other text, and `trouble` an error that an attempt has caused after its end. */
export type Output =
  | { kind: "line"; id: number; atMs: number; level: LogLevel; text: string; fields: object | undefined }
  | { kind: "progress"; id: number; atMs: number; fraction: number; note: string | undefined }
  | { kind: "outside"; runId: string | undefined; text: string }
  | { kind: "trouble"; runId: string | undefined; error: LoggedError };

/** A thread sends its output to the pool in this message. `unread` counts the messages that wait; the pool subtracts 1 for each. */
export type ThreadOutput = { readonly kind: "output"; readonly output: Output; readonly unread: Int32Array };

/**
 * What a thread sends over the port of its batch. Between batches it sends output over its `parentPort`. An `Answer` comes this way if
 * the thread must be replaced: if it finished its task, piscina would give it another.
 */
export type ThreadMessage = Exclude<PoolMessage, Output> | ThreadOutput | { readonly kind: "loading" };

/** The error for a module that cannot be used. The hint is also in the message, as the history keeps no hints. */
export function unusable(message: string, hint?: string): KronError {
  return new KronError("KRON_MODULE_UNUSABLE", hint === undefined ? message : `${message} (${hint})`, { hint });
}

/** The answer for a batch whose load did not end. `how` continues the sentence "Loading the file …". */
export function notLoaded({ id, url }: Batch, how: string, hint?: string): Answer {
  return { kind: "answer", id, unusable: toLoggedError(unusable(`Loading ${pathOf(url)} ${how}`, hint)) };
}

/** The path of the built file that a thread or a host starts with, or `otherwise`. Throws `KRON_MODULE_UNUSABLE` when a bundler left it out. */
export function entryPath(name: string, otherwise?: string): string {
  const path = ownFile(name, () => import.meta.url) ?? otherwise;
  if (path !== undefined) return path;
  throw new KronError("KRON_MODULE_UNUSABLE", "Modules cannot be executed: this application was bundled with Kron", {
    hint: "Leave kron-scheduler out of the bundle, for instance by esbuild --external:kron-scheduler",
  });
}
