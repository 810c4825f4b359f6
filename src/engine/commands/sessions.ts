/**
 * Makes each call take effect once, however often it's sent. See `core/state/session-table.ts` for what's retained.
 *
 * A crash must not separate a call's effect from the record of it, so a change writes a **receipt** in the same entry
 * as its records:
 *
 * | the call                                | its entry has   | a resend                            |
 * | --------------------------------------- | --------------- | ----------------------------------- |
 * | takes one entry, and knows its response | the response    | gets that response                  |
 * | has more to write or read afterward     | its progress    | executes again, from that progress  |
 *
 * A call that ends without having recorded a response, such as a no-op, gets an entry for that before it's answered. A
 * deposed leader can't commit one, so it never answers from its stale state.
 *
 * A directory's first lock holder never resends, so its calls skip all of this.
 */

import type { Tenant } from "../../core/model/ids.ts";
import { type CallRecorded, Kind, type LogRecord } from "../../core/model/record.ts";
import { type ParsedRequestId, parseRequestId } from "../../core/model/request-id.ts";
import { formatRunId } from "../../core/model/runs/run.ts";
import { timerJobIdOf } from "../../core/model/runs/timer-job-id.ts";
import {
  type CallId,
  CallStage,
  onlyCall,
  type RecordedCall,
  recordedCallFields,
  stageOf,
} from "../../core/state/session-table.ts";
import type { State } from "../../core/state/state.ts";
import { ChurnMap } from "../../primitives/churn-map.ts";
import { isKronError, KronError, type KronErrorCode } from "../../primitives/errors.ts";
import { type LogWriter, type Receipt, receiptBytesOf } from "../log-writer.ts";

interface SessionsHost {
  readonly state: State;
  readonly logWriter: LogWriter;
  requireWritable(): void;
}

/** Executes the calls that have a request ID. */
export class Sessions {
  readonly #engine: SessionsHost;
  readonly #executing = new ChurnMap<string, Promise<unknown>>();

  constructor(engine: SessionsHost) {
    this.#engine = engine;
  }

  /**
   * Calls `execute` synchronously, unless this is a resend of a call that has finished or is still executing, which
   * gets the original's result. That must be JSON data. See `parseRequestId` for `scope` and `tenant`. Rejects with
   * `KRON_OUTCOME_UNKNOWN` if the result is no longer retained.
   */
  run<Result>(
    requestId: unknown,
    scope: readonly unknown[],
    tenant: Tenant,
    execute: (call: Call) => Result | Promise<Result>,
  ): Promise<Result> {
    // Not async, because thousands of calls may be pending, and every garbage collection would copy their frames.
    try {
      return this.#run(parseRequestId(requestId, scope, tenant), execute);
    } catch (error) {
      return Promise.reject(error);
    }
  }

  #run<Result>(id: ParsedRequestId, execute: (call: Call) => Result | Promise<Result>): Promise<Result> {
    const { sessions } = this.#engine.state;
    const key = `${id.sequence} ${id.client}`;
    const original = this.#executing.get(key);
    if (original !== undefined) return original as Promise<Result>;

    const recorded = sessions.get(id);
    if (recorded === undefined && sessions.mayHaveDropped(id, id.ageMs)) throw notRetainedError();
    if (recorded !== undefined && stageOf(recorded) !== CallStage.STARTED)
      return Promise.resolve(replay(recorded) as Result);

    const result = new Execution(this.#engine, id, recorded && decode(recorded)).run(execute);
    this.#executing.set(key, result);
    const forget = (): void => void this.#executing.delete(key);
    result.then(forget, forget);
    return result;
  }

  /** Proves that this process still has the log, by writing to it. Rejects like any other change if it doesn't. */
  confirmLeadership(): Promise<void> {
    return write(this.#engine, [Kind.DEADLINES_PASSED, [], []]);
  }
}

/** What an interrupted call last recorded, and the outcomes of the records that came with it (see `RecordedCall`). */
export interface Progress {
  readonly value: unknown;
  readonly outcomes: readonly number[];
}

/**
 * A call that may be resent. Pass one of its receipts to the `LogWriter` with every write that's part of its effect.
 */
export class Call {
  /** Set if an earlier execution was interrupted after a `progressReceipt`. */
  readonly progress: Progress | undefined;
  readonly #execution: Execution;
  readonly #toResponse: (result: unknown) => unknown;

  constructor(execution: Execution, toResponse: (result: unknown) => unknown = identity) {
    this.progress = execution.progress;
    this.#execution = execution;
    this.#toResponse = toResponse;
  }

  /**
   * Completes the call with `result`, unless the write's first record is rejected. A new run has no ID yet, so a
   * `runId` property is replaced by the ID of the run that this record creates or changes.
   */
  receipt(result: unknown): Receipt {
    return (count) => callRecord(this.#execution.id, count, CallStage.RESOLVED, this.#toResponse(result));
  }

  /**
   * Records how far the call has got with this write. `getProgress` is called once the write's records have been
   * proposed.
   */
  progressReceipt(getProgress: () => unknown): Receipt {
    return (count) => callRecord(this.#execution.id, count, CallStage.STARTED, getProgress());
  }

  /** Returns the call to pass to a function whose result the caller converts with `convert`. */
  map<Result>(convert: (result: Result) => unknown): Call {
    return new Call(this.#execution, (result) => this.#toResponse(convert(result as Result)));
  }

  /**
   * Makes the call's change, and proposes its response right away if it had no effect. Use this within an admission
   * ticket. Otherwise the next call could commit first, and a resend after a crash would then be executed after it.
   */
  async conclude<Result>(change: () => Promise<Result>): Promise<Result> {
    try {
      const result = await change();
      this.#execution.resolve(this.#toResponse(result));
      return result;
    } catch (error) {
      this.#execution.reject(error);
      throw error;
    }
  }
}

/** One leader's execution of a call, which ends with its response in the log. */
class Execution {
  readonly id: CallId;
  readonly progress: Progress | undefined;
  readonly #engine: SessionsHost;
  /** Set if the response needed its own write. Resolves to the error if that fails. */
  #recording: Promise<unknown> | undefined;

  constructor(engine: SessionsHost, id: CallId, progress: Progress | undefined) {
    this.#engine = engine;
    this.id = id;
    this.progress = progress;
  }

  async run<Result>(execute: (call: Call) => Result | Promise<Result>): Promise<Result> {
    let result: Result;
    try {
      result = await execute(new Call(this));
    } catch (error) {
      this.reject(error);
      throw (await this.#recording) ?? error;
    }

    this.resolve(result);
    const failure = this.#recording && (await this.#recording);
    // Recorded progress already covers the whole effect, so such a call has succeeded either way.
    if (failure !== undefined && this.#stage !== CallStage.STARTED) throw failure;
    return result;
  }

  resolve(response: unknown): void {
    if (this.#stage !== CallStage.RESOLVED) this.#record(CallStage.RESOLVED, response);
  }

  reject(error: unknown): void {
    // A request ID that the caller chose stays usable after an error.
    if (!isStateError(error) || this.id.sequence === onlyCall) return;

    const { code, message, hint, details } = error;
    this.#record(CallStage.REJECTED, { code, message, hint, details });
  }

  get #stage(): CallStage | undefined {
    return stageOf(this.#engine.state.sessions.get(this.id));
  }

  #record(stage: CallStage, value: unknown): void {
    if (this.#recording !== undefined) return;
    const record = callRecord(this.id, 0, stage, value);
    this.#recording = write(this.#engine, record, receiptBytesOf(record)).catch(identity);
  }
}

async function write(engine: SessionsHost, record: LogRecord, estimatedBytes?: number): Promise<void> {
  try {
    engine.requireWritable();
    await engine.logWriter.submit(record, estimatedBytes);
  } catch (error) {
    // Otherwise an app couldn't start on a full disk, because it redeclares its timers.
    if (!isKronError(error, "KRON_DISK_FULL")) throw error;
  }
}

/** Whether an error was decided from this process's state alone, which is stale if it has been deposed. */
export function isStateError(error: unknown): error is KronError {
  return isKronError(error) && stateErrorCodes.includes(error.code);
}

const stateErrorCodes: readonly KronErrorCode[] = [
  "KRON_CONFLICT",
  "KRON_DEPENDENCY_INVALID",
  "KRON_ID_TAKEN",
  "KRON_JOB_NOT_FOUND",
  "KRON_JOB_STATE",
  "KRON_BACKLOG_FULL",
  "KRON_LIMIT_REACHED",
  "KRON_QUEUE_NOT_FOUND",
  "KRON_RUN_NOT_FOUND",
  "KRON_TASKS_FULL",
  "KRON_TIMER_NOT_FOUND",
  "KRON_TIMER_STATE",
  "KRON_WORKERS_FULL",
];

/** A longer value is recorded as empty. Its call still takes effect once, but a resend can't be answered. */
const maxValueLength = 1024 * 1024;

const identity = (value: unknown): unknown => value;

function callRecord(id: CallId, count: number, stage: CallStage, value: unknown): CallRecorded {
  const json = JSON.stringify(value ?? null);
  const stored = json.length > maxValueLength ? "" : json;
  return [Kind.CALL_RECORDED, id.client, id.sequence, id.oldestPending, count, stage, stored];
}

function decode(call: RecordedCall): Progress {
  const { value: json, outcomes } = recordedCallFields(call);
  if (json === "") throw notRetainedError();
  return { value: JSON.parse(json), outcomes };
}

/** Returns a finished call's response, or throws its error. */
function replay(recorded: RecordedCall): unknown {
  const { value, outcomes } = decode(recorded);
  if (stageOf(recorded) === CallStage.REJECTED) {
    const { code, message, ...options } = value as Pick<KronError, "code" | "message">;
    throw new KronError(code, message, options);
  }

  const [run = 0] = outcomes;
  const hasRunId = run > 0 && typeof value === "object" && value !== null && "runId" in value;
  if (!hasRunId) return value;

  // A recurring timer's triggered job is named after its run.
  const { id = "", jobId } = value as { readonly id?: string; readonly jobId?: string };
  const named = jobId === "" && { jobId: timerJobIdOf({ timerId: id, keyRun: run, scheduledAtMs: 0 }) };
  return { ...value, runId: formatRunId(run), ...named };
}

function notRetainedError(): KronError {
  return new KronError("KRON_OUTCOME_UNKNOWN", "The change was resent, but Kron no longer has its result", {
    hint: "Check whether the change took effect before retrying",
  });
}
