/**
 * The limits on the jobs in one `enqueueMany` or `invokeMany`. The jobs may all share one large value, which costs their
 * caller nothing. So whatever encodes or copies them adds up their sizes as it goes, and stops at the limit.
 */

import { KronError } from "../../primitives/errors.ts";
import type { RawOptions } from "../../primitives/guards.ts";
import { encodePayload } from "../model/payload.ts";
import { decodeValue } from "../values/encoded-value.ts";
import { heapBytesOf, maxDecodedBytes } from "../values/heap-bytes.ts";
import { optionError } from "./option-parser.ts";

/** The most jobs per call. A batch is a single log entry, and nothing else happens while an entry is applied. */
export const maxJobsPerEnqueue = 10_000;

/**
 * The limit on a batch's payloads, IDs, tags, and groups. It's half of a log entry, which leaves room for the rest of
 * each record.
 */
export const maxBatchBytes = 8 * 1024 * 1024;

/**
 * The limits on jobs that separate callers enqueue, and `EnqueueCombiner` sends as one batch. Larger batches save little
 * more, and keep the leader idle while they fill.
 */
export const maxCombinedJobs = 32;
export const maxCombinedPayloadBytes = 16 * 1024;
/** With its quotes. An audit record has room for all of a request's IDs if they're no longer than this. */
export const maxCombinedIdLength = 72;

const hint = "Split the jobs across several calls. Each call is atomic on its own";

/** Throws `KRON_OPTION_INVALID` for too many jobs. Call it before looking at any of them. */
export function requireBatchLength({ length }: readonly unknown[]): void {
  if (length > maxJobsPerEnqueue)
    throw optionError("jobs", `Expected at most ${maxJobsPerEnqueue} jobs in one call, got ${length}`, hint);
}

/** One call's running totals. Each method throws `KRON_PAYLOAD_INVALID` once its total is over the limit. */
export class BatchSize {
  #storedBytes = 0;
  #copiedBytes = 0;

  /** Counts bytes that the log would store. */
  add(bytes: number): void {
    this.#storedBytes += bytes;
    if (this.#storedBytes <= maxBatchBytes) return;

    const message = `The jobs in one call can't have more than ${maxBatchBytes / 2 ** 20} MiB of payloads, IDs, and tags`;
    throw new KronError("KRON_PAYLOAD_INVALID", message, { hint, details: { maxBytes: maxBatchBytes } });
  }

  /** Returns a job with these options, which are already a copy, and a copy of `payload`. Counts both. */
  copyJob(options: RawOptions, payload: unknown): RawOptions {
    const encoded = encodePayload(payload);
    this.add(encoded?.length ?? 0);
    return this.addCopy(encoded === undefined ? options : { ...options, payload: decodeValue(encoded) });
  }

  /** Counts a job that has been copied as plain data, and returns it. */
  addCopy<Job>(job: Job): Job {
    this.#copiedBytes += heapBytesOf(job);
    if (this.#copiedBytes <= maxDecodedBytes) return job;

    const message = `The jobs in one call can't take more than ${maxDecodedBytes / 2 ** 20} MiB of memory`;
    throw new KronError("KRON_PAYLOAD_INVALID", message, { hint, details: { maxBytes: maxDecodedBytes } });
  }
}
