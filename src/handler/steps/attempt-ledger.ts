/**
 * The handler's side of a run's ledger, for one attempt: its cursor, steps, and waits. A `CallbackContext` only
 * creates one for a run that has steps, or a handler that saves something, so other jobs pay nothing.
 */

import {
  decodeLedger,
  hasLoopCursor,
  type Ledger,
  type LedgerEntry,
  parseStepName,
  pathOf,
  type Save,
} from "../../core/model/runs/ledger.ts";
import { type EncodedValue, isEqualValue } from "../../core/values/encoded-value.ts";
import { currentAttempt } from "../current-attempt.ts";
import { encodeHandlerCursor, LedgerSaver } from "../ledger-saver.ts";
import { OlderSteps } from "./older-steps.ts";
import { Replay } from "./replay.ts";
import { ReplayedOutput } from "./replayed-output.ts";
import type { Outcome, StepHost } from "./step-host.ts";
import { Steps } from "./steps.ts";

export class AttemptLedger {
  readonly #host: StepHost;
  /** What earlier attempts stored. */
  readonly #stored: Ledger;
  readonly #path: readonly LedgerEntry[];
  readonly #older: OlderSteps | undefined;
  readonly #output: ReplayedOutput;
  readonly #replay: Replay;
  #saver: LedgerSaver | undefined;
  #savedCursor: EncodedValue | undefined;
  #steps: Steps | undefined;

  constructor(ledger: EncodedValue | undefined, host: StepHost) {
    this.#host = host;
    this.#stored = decodeLedger(ledger);

    this.#path = pathOf(this.#stored.entries);
    this.#older = OlderSteps.of(this.#stored, () => this.#savedCursor);

    // A loop from format 7 resumes at its cursor, past the waits that it still has.
    const replayed = hasLoopCursor(this.#stored) ? [] : this.#path;
    this.#output = new ReplayedOutput(replayed);
    // Format 6 didn't record where in the path a signal was taken.
    this.#replay = new Replay(this.#stored.entries, this.#older ? [] : replayed, host.clock);
  }

  /** How the handler ended, if it has, and it called a step or a wait. */
  get outcome(): Promise<Outcome> | undefined {
    return this.#steps?.outcome;
  }

  openSteps(): Steps {
    this.#steps ??= new Steps(this.#stored.entries, {
      host: this.#host,
      replay: this.#replay,
      output: this.#output,
      path: this.#path,
      save: (save) => this.save(save),
      hasMovedCursor: () => !isEqualValue(this.#savedCursor ?? this.#stored.cursor, this.#stored.cursor),
      older: this.#older,
    });
    return this.#steps;
  }

  isPast(name: string): boolean {
    const isPast = this.#replay.isPast(parseStepName(name));
    // `Ending` checks the answer, even if the handler makes no call.
    if (isPast) this.openSteps();
    return isPast;
  }

  allowChange(name: string): void {
    this.#replay.allowChange(parseStepName(name));
  }

  async saveCursor(value: unknown): Promise<void> {
    if (value === null) return this.#host.context.signal.throwIfAborted();

    const cursor = encodeHandlerCursor(value);
    const entries = this.#steps?.admitCursor(cursor) ?? [];
    this.#savedCursor = cursor;
    await this.save({ cursor, entries });
  }

  /** Resolves once `save` is durable, and rejects if the attempt should stop there. */
  async save({ cursor, entries, report }: Save): Promise<void> {
    // Reading the signal also means that a handler can't succeed by swallowing an interruption. See `interruptionOf`.
    const { signal } = this.#host.context;
    this.#saver ??= new LedgerSaver(signal, this.#host.send);

    // A module's saves pass through here too, and only this context knows its task.
    const keepsResults = this.#host.keepsResults();
    await this.#saver.save({ cursor, entries, report: keepsResults ? { ...report, keepsResults } : report });
    signal.throwIfAborted();
  }

  /** Writes a log line or progress, unless an earlier attempt has. Only the handler's own code is replayed. */
  write(write: () => void): void {
    if (this.#steps?.isInStep || currentAttempt.getStore()?.isMiddleware) write();
    else this.#output.add(write);
  }

  /** Call once nothing more will be replayed here. */
  endReplay(): void {
    this.#output.end();
  }

  /** Call as the handler ends, and again as each layer around it does. Reports the outcome to pass on. */
  close(outcome: Outcome, done: (outcome: Outcome) => void): void {
    this.endReplay();
    if (this.#steps === undefined) done(outcome);
    else void this.#steps.close(outcome).then(done);
  }

  stepOf(error: unknown): string | undefined {
    return this.#steps?.stepOf(error);
  }

  /** Call when the attempt is aborted. */
  rejectSaves(reason: Error): void {
    this.#saver?.rejectWaiting(reason);
  }
}
