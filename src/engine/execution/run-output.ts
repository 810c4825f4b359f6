/**
 * Buffers attempts' log lines and progress on their way to the log.
 *
 * Lines are batched for a second, so a chatty handler produces few records. Progress alone is only written
 * often enough to show the health checks that a long job is moving. Both are proposed ahead of the attempt's result, so
 * that they end up in the history.
 */

import { Kind, type RunLogged } from "../../core/model/record.ts";
import { staleCursorError } from "../../core/model/runs/cursor.ts";
import type { Run } from "../../core/model/runs/run.ts";
import { appendLog, charsOf, type RunMetadata, type StoredLog } from "../../core/model/runs/run-details.ts";
import type { EncodedValue } from "../../core/values/encoded-value.ts";
import { isEqualData } from "../../core/values/plain-data.ts";
import type { CancelWait, Clock } from "../../ports.ts";
import { ChurnMap } from "../../primitives/churn-map.ts";
import type { BackPressure } from "../commands/back-pressure.ts";
import type { LogWriter } from "../log-writer.ts";

const flushIntervalMs = 1_000;
const progressIntervalMs = 30_000;
/** An upper bound on the size of a progress value in a record. */
const maxProgressRecordBytes = 4_200;

/** If the disk is full, these lines are dropped and the run continues. */
const ignoreOutcome = (): void => undefined;

/** A run's output that hasn't been proposed yet. */
type BufferedOutput = Pick<RunMetadata, "log" | "progress">;

/** Buffers the output of running attempts. */
export class RunOutput {
  readonly #logWriter: LogWriter;
  readonly #clock: Clock;
  readonly #backPressure: BackPressure;
  readonly #buffered = new ChurnMap<Run, BufferedOutput>();
  #cancelWait: CancelWait | undefined;

  constructor(logWriter: LogWriter, clock: Clock, backPressure: BackPressure) {
    this.#backPressure = backPressure;
    this.#logWriter = logWriter;
    this.#clock = clock;
  }

  /** Buffers log lines from a run's current attempt. */
  addLines(run: Run, log: StoredLog): void {
    const previous = this.#buffered.get(run);
    this.#buffered.set(run, { ...previous, log: appendLog(previous?.log, log) });
    this.#scheduleFlush();
  }

  /** Buffers the current attempt's progress, which must be plain data of at most 4 KiB. */
  setProgress(run: Run, progress: unknown): void {
    this.#buffered.set(run, { ...this.#buffered.get(run), progress });
    if (this.#isProgressDue(run, progress)) this.#scheduleFlush();
  }

  /**
   * Commits an attempt's cursor, without buffering. Rejects with `KRON_LEASE_LOST` if the attempt has ended, or if the
   * log can't be written.
   */
  async saveCursor(run: Run, token: number, cursor: EncodedValue, sequence?: number): Promise<void> {
    const blocker = this.#logWriter.checkWritable();
    if (blocker !== undefined) throw blocker;

    const record = [Kind.RUN_CURSOR_SAVED, run.id, token, cursor] as const;
    const outcome = await this.#logWriter.submit(
      sequence === undefined ? record : [...record, sequence],
      64 + cursor.length,
    );
    if (outcome.kind === "rejected") throw staleCursorError();
  }

  /** Returns a run's metadata, including buffered output. */
  metadataOf(run: Run): RunMetadata | undefined {
    const buffered = this.#buffered.get(run);
    if (buffered === undefined) return run.metadata;
    return { ...run.metadata, ...buffered, ...(buffered.log && { log: appendLog(run.metadata?.log, buffered.log) }) };
  }

  /** Proposes a run's buffered output. Call it before proposing the attempt's result. */
  write(run: Run): void {
    const buffered = this.#buffered.size === 0 ? undefined : this.#buffered.get(run);
    if (buffered === undefined) return;

    const { log = { lines: [], droppedCount: 0 }, progress } = buffered;
    // A run that's retried keeps its lines in memory.
    const lines = this.#backPressure.runPressure > 1 ? [] : log.lines;
    const droppedCount = log.droppedCount + log.lines.length - lines.length;

    const logged = [Kind.RUN_LOGGED, run.id, lines, droppedCount] as const;
    const record: RunLogged = progress === undefined ? logged : [...logged, progress];
    const estimatedBytes =
      64 + 32 * lines.length + 3 * charsOf(lines) + (progress === undefined ? 0 : maxProgressRecordBytes);

    this.#logWriter.propose(record, ignoreOutcome, estimatedBytes);
    this.discard(run);
  }

  /** Discards anything still buffered for a run whose attempt has finished. */
  discard(run: Run): void {
    if (this.#buffered.size === 0) return;
    this.#buffered.delete(run);
    if (this.#buffered.size > 0) return;

    this.#cancelWait?.();
    this.#cancelWait = undefined;
  }

  #isProgressDue({ startedAtMs, progressAtMs, metadata }: Run, progress: unknown): boolean {
    const quietMs = this.#clock.nowMs() - Math.max(startedAtMs, progressAtMs);
    return quietMs >= progressIntervalMs && !isEqualData(progress, metadata?.progress);
  }

  #scheduleFlush(): void {
    this.#cancelWait ??= this.#clock.wakeAfter(flushIntervalMs, () => this.#flush(), false);
  }

  #flush(): void {
    this.#cancelWait = undefined;
    for (const [run, { log, progress }] of [...this.#buffered]) {
      if (log !== undefined || this.#isProgressDue(run, progress)) this.write(run);
    }
  }
}
