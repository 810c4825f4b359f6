/**
 * A page stores the timers at 32 consecutive indexes as a single value. See docs/internals/snapshot-format.md for the
 * encoding.
 *
 *     page   version, then one row per timer index, up to the highest one ever used
 *     row    0, generation, position in the free list                                        a free index
 *            flags, bits:4, id, a number per bit set, [evictableSince], [labels], [payload], [extras]    a timer
 *     labels tags and group, each as a block that may be empty
 *     extras [format 1's payload or null, retries or null, last error or null?, traceparent or null?,
 *            run count or null?, dependencies?], count of live runs, each as a block
 *
 * Most numeric fields are 0 and cost a single bit. Timestamps take six bytes.
 */

import { type Attachment, type AttemptRecord, Failures } from "../../core/model/failures.ts";
import { maxTimerIdBytes } from "../../core/model/ids.ts";
import type { LoggedError } from "../../core/model/logged-error.ts";
import { attemptOutcomeCode, attemptOutcomeOf, isTermination } from "../../core/model/outcome.ts";
import type { CancelReason } from "../../core/model/record.ts";
import type { Run, RunState } from "../../core/model/run.ts";
import { timersPerPage } from "../../core/state/changes.ts";
import { isStoredDependent } from "../../core/state/dependency-table.ts";
import type { State } from "../../core/state/state.ts";
import type { EncodedValue } from "../../core/values/encoded-value.ts";
import { fromFormat1, fromStoredField, toStoredField } from "../../core/values/format-1.ts";
import { packValue } from "../../journal/format/codec.ts";
import { assert } from "../../primitives/assert.ts";
import { lowestBit } from "../../primitives/bit-set.ts";
import { readUtf8, utf8Length, writeUtf8 } from "../../primitives/bytes.ts";
import type { ByteReader, ByteWriter } from "./byte-codec.ts";

/** A page's version says how it stores payloads. Version 2 came with format 2. */
const maxPageVersion = 2;

/** The flags in a row's first byte. */
const flag = {
  timer: 1,
  evictable: 2,
  extras: 4,
  largePayload: 8,
  labels: 16,
  smallPayload: 32,
  keyedByRank: 64,
} as const;
const maxFlags = 127;
const maxNumberFields = 32;
const runStates: readonly RunState[] = ["waiting", "running", "retrying"];

/**
 * Receives the live runs of any timer that has more than `maxRuns`. The encoder leaves them out, to be spliced into the
 * page at `at` later.
 */
export interface BacklogSink {
  readonly maxRuns: number;
  add(timerIndex: number, runs: readonly Run[], at: number, format: number): void;
}

/** Encodes a state's timers as pages. */
export class PageEncoder {
  readonly #state: State;
  readonly #writer: ByteWriter;
  readonly #numbers: Float64Array;
  readonly #backlogs: BacklogSink;

  constructor(state: State, writer: ByteWriter, backlogs: BacklogSink) {
    this.#state = state;
    this.#writer = writer;
    this.#backlogs = backlogs;
    this.#numbers = new Float64Array(state.timers.numberCount);
    assert(this.#numbers.length <= maxNumberFields, "every numeric field has a presence bit");
  }

  /**
   * Appends a page to the writer. Large payloads have their own keys, so that they aren't rewritten every time their
   * timer runs.
   */
  encode(page: number): void {
    const { timers } = this.#state;
    this.#writer.byte(Math.min(this.#state.format, maxPageVersion));

    const end = Math.min((page + 1) * timersPerPage, timers.indexCount);
    for (let timerIndex = page * timersPerPage; timerIndex < end; timerIndex++) {
      if (timers.has(timerIndex)) this.#encodeTimer(timerIndex);
      else this.#encodeEmpty(timerIndex);
    }
  }

  #encodeEmpty(timerIndex: number): void {
    const { timers } = this.#state;
    this.#writer.byte(0);
    this.#writer.number(timers.generationOf(timerIndex));
    this.#writer.number(timers.freePosition(timerIndex));
  }

  #encodeTimer(timerIndex: number): void {
    const { timers, evictable, runs, format } = this.#state;
    const writer = this.#writer;
    const numbers = this.#numbers;
    timers.copyNumbers(timerIndex, numbers);

    const isLarge = timers.payloads.hasLarge(timerIndex);
    const small = isLarge ? undefined : timers.payloads.get(timerIndex);
    const inline = format === 1 ? toStoredField(small ?? null, format) : null;
    const hasPayloadBlock = small !== undefined && inline === null;

    const retries = timers.retryNumbers(timerIndex);
    const error = timers.lastErrors.get(timerIndex);
    const traceparent = timers.traceparents.get(timerIndex);
    const runCount = timers.runCounts.get(timerIndex);
    const dependent = this.#state.dependencies.stored(timerIndex);
    const cursor = timers.reopenCursors.get(timerIndex);
    const liveRuns = runs.ofTimer(timerIndex);
    const evictableSince = evictable.get(timerIndex);

    const hasOtherExtras =
      retries.length > 0 || (error ?? traceparent ?? runCount ?? dependent ?? cursor) !== undefined;
    const hasExtras = inline !== null || hasOtherExtras || liveRuns.length > 0;
    let flags =
      flag.timer |
      (evictableSince === undefined ? 0 : flag.evictable) |
      (hasExtras ? flag.extras : 0) |
      (isLarge ? flag.largePayload : 0);
    const hasLabels = timers.tags.has(timerIndex) || timers.groups.get(timerIndex) !== undefined;
    if (hasLabels) flags |= flag.labels;
    if (hasPayloadBlock) flags |= flag.smallPayload;
    if (timers.pendingKeyRun(timerIndex) !== 0) flags |= flag.keyedByRank;

    let bits = 0;
    for (let i = 0; i < numbers.length; i++) if (numbers[i] !== 0) bits |= 1 << i;

    writer.byte(flags);
    for (let shift = 0; shift < 32; shift += 8) writer.byte((bits >>> shift) & 0xff);
    writer.blockInPlace(timers.ids.byteLengthOf(timerIndex), (target, at) =>
      timers.ids.copyInto(timerIndex, target, at),
    );
    for (let i = 0; i < numbers.length; i++) if (numbers[i] !== 0) writer.number(numbers[i] as number);
    if (evictableSince !== undefined) writer.number(evictableSince);
    if (hasLabels) this.#encodeLabels(timerIndex);
    if (hasPayloadBlock) writer.block(small);
    if (!hasExtras) return;

    const extras = [inline, retries.length === 0 ? null : retries, error, traceparent, runCount, dependent, cursor];
    while (extras.at(-1) === undefined) extras.pop();
    this.#block(extras.map((extra) => extra ?? null));

    writer.number(liveRuns.length);
    if (liveRuns.length > this.#backlogs.maxRuns) this.#backlogs.add(timerIndex, liveRuns, writer.length, format);
    else for (const run of liveRuns) writer.block(packRun(run, format));
  }

  #encodeLabels(timerIndex: number): void {
    const { timers } = this.#state;
    const tags = timers.tags.get(timerIndex);
    if (tags !== undefined) this.#writer.block(tags);
    else this.#writer.number(0);

    const group = timers.groups.get(timerIndex) ?? "";
    this.#writer.blockInPlace(utf8Length(group), (target, at) => writeUtf8(group, target, at));
  }

  #block(value: unknown): void {
    const { bytes, start, end } = packValue(value);
    this.#writer.block(bytes, start, end);
  }
}

interface PageSink {
  /** Called if the timer's payload is stored under its own key. */
  largePayload(timerIndex: number): void;
  evictable(timerIndex: number, evictableSince: number): void;
  run(run: Run): void;
}

/** Restores pages into a state. */
export class PageDecoder {
  readonly #state: State;
  readonly #sink: PageSink;
  /** The page's numeric fields, in column-major order. */
  readonly #numbers: Float64Array;
  readonly #numberBits: number;
  #version = maxPageVersion;

  constructor(state: State, sink: PageSink) {
    const { numberCount } = state.timers;
    this.#state = state;
    this.#sink = sink;
    this.#numbers = new Float64Array(numberCount * timersPerPage);
    this.#numberBits = 2 ** numberCount - 1;
  }

  /** Restores a page. Pages must be decoded in order. Throws `KRON_SNAPSHOT_CORRUPT`. */
  decode(page: number, reader: ByteReader): void {
    this.#version = reader.byte();
    if (this.#version < 1 || this.#version > maxPageVersion) throw reader.corrupt("has an unknown version");

    const { timers } = this.#state;
    const first = page * timersPerPage;
    this.#numbers.fill(0);

    let presentBits = 0;
    let row = 0;
    for (; !reader.isAtEnd; row++) {
      if (row === timersPerPage) throw reader.corrupt("has too many rows");
      const flags = reader.byte();
      if (flags === 0) timers.restoreEmpty(first + row, reader.number(), reader.number());
      else if (flags <= maxFlags && (flags & flag.timer) !== 0)
        presentBits |= this.#decodeTimer(first + row, row, flags, reader);
      else throw reader.corrupt("has an unknown row type");
    }

    for (let remaining = presentBits & this.#numberBits & ~1; remaining !== 0; remaining &= remaining - 1) {
      const column = lowestBit(remaining);
      timers.restoreNumbers(column, first, this.#numbers, column * timersPerPage, column * timersPerPage + row);
    }
  }

  /**
   * Decodes a timer and returns its row's bits. Numeric fields are buffered, then restored for the whole page at once.
   */
  #decodeTimer(timerIndex: number, row: number, flags: number, reader: ByteReader): number {
    const { timers } = this.#state;
    const numbers = this.#numbers;
    const bits = reader.bits();
    const idBytes = reader.number();
    const idAt = reader.skip(idBytes);
    if (idBytes === 0 || idBytes > maxTimerIdBytes) throw reader.corrupt("has a timer ID with an invalid length");

    const generation = (bits & 1) === 0 ? 0 : reader.number();
    timers.restore(timerIndex, generation, reader.view, idAt, idAt + idBytes);
    for (let remaining = bits & this.#numberBits & ~1; remaining !== 0; remaining &= remaining - 1) {
      numbers[lowestBit(remaining) * timersPerPage + row] = reader.number();
    }

    if ((flags & flag.evictable) !== 0) this.#sink.evictable(timerIndex, reader.number());
    if ((flags & flag.keyedByRank) !== 0) timers.setKeyedByRank(timerIndex, true);
    if ((flags & flag.labels) !== 0) {
      timers.tags.set(timerIndex, reader.block() as EncodedValue);
      this.#decodeGroup(timerIndex, reader);
    }
    if ((flags & flag.largePayload) !== 0) this.#sink.largePayload(timerIndex);
    if ((flags & flag.smallPayload) !== 0) restorePayload(this.#state, timerIndex, reader.block(), false);
    if ((flags & flag.extras) !== 0) this.#decodeExtras(timerIndex, reader);
    return bits;
  }

  #decodeGroup(timerIndex: number, reader: ByteReader): void {
    const length = reader.number();
    const start = reader.skip(length);
    if (length > 0) this.#state.timers.groups.set(timerIndex, readUtf8(reader.view, start, start + length));
  }

  #decodeExtras(timerIndex: number, reader: ByteReader): void {
    const { timers } = this.#state;
    const extras = asArray(reader.packed(), reader, 2, 7);
    const [inline, retries, error = null, traceparent, runCount, dependent = null, cursor] = extras;
    if (isStoredDependent(dependent)) this.#state.dependencies.set(timerIndex, dependent);
    else if (dependent !== null) throw reader.corrupt("has malformed fields");

    const payload = fromFormat1(inline);
    if (cursor instanceof Uint8Array) timers.setReopenCursor(timerIndex, cursor);
    if (typeof runCount === "number") timers.runCounts.set(timerIndex, runCount);
    if (typeof traceparent === "string") timers.setTraceparent(timerIndex, traceparent);
    if (error !== null) timers.lastErrors.set(timerIndex, asArray(error, reader, 4, 5) as unknown as LoggedError);
    if (payload !== null) restorePayload(this.#state, timerIndex, payload, false);
    if (retries !== null) timers.restoreRetries(timerIndex, asArray(retries, reader) as number[]);

    for (let remaining = reader.number(); remaining > 0; remaining--) {
      const fields = asArray(reader.packed(), reader, minRunFields, maxRunFields);
      this.#sink.run(decodeRun(timerIndex, timers.reference(timerIndex), fields, reader, this.#version));
    }
  }
}

/**
 * Restores a payload. Format 1 drew the line between small and large payloads elsewhere, so it may now be on the other
 * side. If so, we mark it dirty and the next checkpoint moves it.
 */
export function restorePayload(state: State, timerIndex: number, bytes: Uint8Array, hasOwnKey: boolean): void {
  state.timers.payloads.set(timerIndex, bytes as EncodedValue);
  if (state.timers.payloads.hasLarge(timerIndex) === hasOwnKey) return;

  state.changes.touch(timerIndex);
  state.changes.touchLargePayload(timerIndex);
}

const minRunFields = 12;
/**
 * The optional fields are `worker`, `interruptions`, `process`, `waitedFor`, `metadata`, `isSnoozed`, and
 * `cancellation`.
 */
const maxRunFields = 19;

/** Encodes a live run. The result is valid until the next call. */
export function packRun(run: Run, format: number): Uint8Array {
  const { bytes, start, end } = packValue(encodeRun(run, format));
  return bytes.subarray(start, end);
}

function encodeRun(run: Run, format: number): unknown[] {
  const fields = [
    run.id,
    run.isManual,
    run.scheduledAtMs,
    run.dueAtMs,
    run.missedCount,
    toStoredField(run.payload, format),
    runStates.indexOf(run.state),
    run.attempt,
    run.token,
    run.startedAtMs,
    run.retryAtMs,
    run.failures === null ? null : encodeFailures(run.failures, format),
  ];

  const { process, waitedFor, metadata, isSnoozed, cancellation } = run;
  if (isSnoozed || cancellation !== undefined) {
    const coalescedBy = cancellation?.coalescedBy === undefined ? [] : [cancellation.coalescedBy];
    const cancelled = cancellation === undefined ? null : [cancellation.reason, cancellation.abort, ...coalescedBy];
    return [...fields, run.worker, run.interruptions, process, waitedFor, metadata ?? null, isSnoozed, cancelled];
  }
  if (process !== "" || waitedFor !== 0 || metadata !== undefined) {
    return [...fields, run.worker, run.interruptions, process, waitedFor, metadata ?? null];
  }
  if (run.interruptions !== 0) return [...fields, run.worker, run.interruptions];
  return run.worker === 0 ? fields : [...fields, run.worker];
}

function decodeRun(
  timerIndex: number,
  timer: number,
  fields: readonly unknown[],
  reader: ByteReader,
  format: number,
): Run {
  const state = runStates[fields[6] as number];
  if (state === undefined) throw reader.corrupt("has a run in an unknown state");

  const cancelled = fields[18] as readonly [CancelReason, boolean, number?] | null | undefined;
  return {
    kind: "run",
    id: fields[0] as number,
    timerIndex,
    timer,
    isManual: fields[1] as boolean,
    scheduledAtMs: fields[2] as number,
    dueAtMs: fields[3] as number,
    missedCount: fields[4] as number,
    payload: fromStoredField(fields[5], format),
    state,
    attempt: fields[7] as number,
    token: fields[8] as number,
    worker: (fields[12] as number | undefined) ?? 0,
    startedAtMs: fields[9] as number,
    retryAtMs: fields[10] as number,
    interruptions: (fields[13] as number | undefined) ?? 0,
    failures: fields[11] === null ? null : decodeFailures(fields[11], reader),
    process: (fields[14] as string | undefined) ?? "",
    waitedFor: (fields[15] as number | undefined) ?? 0,
    metadata: (fields[16] as Run["metadata"] | null) ?? undefined,
    isSnoozed: fields[17] === true,
    cancellation: cancelled
      ? { reason: cancelled[0], abort: cancelled[1], ...(cancelled[2] !== undefined && { coalescedBy: cancelled[2] }) }
      : undefined,
  };
}

function encodeFailures(failures: Failures, format: number): unknown[] {
  if (format > 1) return [failures.text, ...failures.attachments];

  return failures.list().map((failure) => {
    const { attempt, outcome, endedAtMs, durationUs, error, worker, termination, token, process } = failure;
    const fields = [attempt, attemptOutcomeCode(outcome), endedAtMs, durationUs, error];
    if (process !== undefined) return [...fields, termination, worker, token, process];
    if (token !== 0) return [...fields, termination, worker, token];
    if (worker !== null) return [...fields, termination, worker];
    return termination === null ? fields : [...fields, termination];
  });
}

/** The inverse of `encodeFailures`. Throws `KRON_SNAPSHOT_CORRUPT`. */
function decodeFailures(value: unknown, reader: ByteReader): Failures | null {
  const fields = asArray(value, reader);
  const [text, ...attachments] = fields;
  if (typeof text === "string") return new Failures(text, attachments as Attachment[]);

  const attempts = decodeFormat1Failures(fields, reader);
  const hasText = ({ error: [, message, stack] }: AttemptRecord): boolean =>
    typeof message === "string" && (stack === null || typeof stack === "string");
  if (!attempts.every(hasText)) throw reader.corrupt("has an attempt with a malformed error");

  return Failures.of(attempts);
}

/** Format 1 stored each attempt in full. */
function decodeFormat1Failures(failures: readonly unknown[], reader: ByteReader): AttemptRecord[] {
  return failures.map((failure) => {
    const [attempt, code, endedAtMs, durationUs, error, termination = null, worker = null, token = 0, process] =
      asArray(failure, reader, 5, 9);
    const outcome = attemptOutcomeOf(code as number);
    if (outcome === undefined) throw reader.corrupt("has an attempt with an unknown outcome");
    if (termination !== null && !isTermination(termination))
      throw reader.corrupt("has an attempt with an unknown termination reason");

    return {
      attempt: attempt as number,
      outcome,
      endedAtMs: endedAtMs as number,
      durationUs: durationUs as number,
      error: asArray(error, reader, 4, 5) as unknown as LoggedError,
      worker: worker as string | null,
      termination,
      token: token as number,
      ...(process !== undefined && { process: process as string }),
    };
  });
}

/**
 * Returns `value` if it's an array of `minLength` to `maxLength` elements. Otherwise throws `KRON_SNAPSHOT_CORRUPT`.
 */
function asArray(
  value: unknown,
  reader: ByteReader,
  minLength = 0,
  maxLength = Number.POSITIVE_INFINITY,
): readonly unknown[] {
  if (!Array.isArray(value) || value.length < minLength || value.length > maxLength)
    throw reader.corrupt("has malformed fields");
  return value;
}
