/**
 * The log lines and the progress of attempts, on their way into the log.
 *
 * Lines are gathered for a second, so a function that writes many makes few records. Progress alone is not worth a write. Both are proposed
 * before the end of their attempt, so the history has them.
 */

import { Kind, type RunLogged } from "../../core/model/record.ts";
import type { Run } from "../../core/model/run.ts";
import { charsOf, joinLogs, type KeptLog, type RunNotes } from "../../core/model/run-details.ts";
import type { CancelWait, Clock } from "../../ports.ts";
import { BusyMap } from "../../primitives/churn-map.ts";
import type { Ledger } from "../log-writer.ts";

const gatherMs = 1_000;
/** The approximate largest size of a record without its lines. */
const progressWeight = 4_200;

/** A full disk loses these lines, and the run continues. */
const mayBeLost = (): void => undefined;

/** What the log does not have of one run. */
type Unwritten = Pick<RunNotes, "log" | "progress">;

/** Gathers what attempts report. */
export class RunOutput {
  readonly #ledger: Ledger;
  readonly #clock: Clock;
  readonly #unwritten = new BusyMap<Run, Unwritten>();
  #cancelWait: CancelWait | undefined;

  constructor(ledger: Ledger, clock: Clock) {
    this.#ledger = ledger;
    this.#clock = clock;
  }

  /** Takes lines of the running attempt of a run. */
  addLines(run: Run, log: KeptLog): void {
    const before = this.#unwritten.get(run);
    this.#unwritten.set(run, { ...before, log: joinLogs(before?.log, log) });
    this.#cancelWait ??= this.#clock.wakeAfter(gatherMs, () => this.#writeLines(), false);
  }

  /** Takes the progress of the running attempt of a run, which is plain data of at most 4 KiB. */
  setProgress(run: Run, progress: unknown): void {
    this.#unwritten.set(run, { ...this.#unwritten.get(run), progress });
  }

  /** The notes of a run, with what the log does not have yet. */
  notesOf(run: Run): RunNotes | undefined {
    const unwritten = this.#unwritten.get(run);
    if (unwritten === undefined) return run.notes;
    return { ...run.notes, ...unwritten, ...(unwritten.log && { log: joinLogs(run.notes?.log, unwritten.log) }) };
  }

  /** Proposes what the log does not have of a run. Call it before the end of its attempt is proposed. */
  write(run: Run): void {
    const unwritten = this.#unwritten.size === 0 ? undefined : this.#unwritten.get(run);
    if (unwritten === undefined) return;
    const { log: { lines, droppedCount } = { lines: [], droppedCount: 0 }, progress } = unwritten;
    const logged = [Kind.RUN_LOGGED, run.id, lines, droppedCount] as const;
    const record: RunLogged = progress === undefined ? logged : [...logged, progress];
    const weight = 64 + 32 * lines.length + 3 * charsOf(lines) + (progress === undefined ? 0 : progressWeight);
    this.#ledger.propose(record, mayBeLost, weight);
    this.forget(run);
  }

  /** Drops what is left of a run whose attempt has ended. */
  forget(run: Run): void {
    if (this.#unwritten.size === 0) return;
    this.#unwritten.delete(run);
    if (this.#unwritten.size > 0) return;
    this.#cancelWait?.();
    this.#cancelWait = undefined;
  }

  #writeLines(): void {
    this.#cancelWait = undefined;
    for (const [run, { log }] of [...this.#unwritten]) if (log !== undefined) this.write(run);
  }
}
