import type { LedgerEntry } from "../../core/model/runs/ledger.ts";
import { errorFields, toLoggedError } from "../../core/model/runs/logged-error.ts";
import { ignoreErrors, isError } from "../../primitives/errors.ts";

/** A step's failure, of which the handler has been given a copy. */
export interface GivenError {
  readonly step: string;
  /** What the step threw, and the entry that stores it. A replayed failure has neither. */
  readonly original?: { readonly thrown: unknown; readonly entry: LedgerEntry };
}

/** Remembers which step each of an attempt's errors came from, so that the one that ends it can name its step. */
export class ErrorSources {
  readonly #steps = new Map<unknown, string>();
  readonly #given = new Map<unknown, GivenError>();
  #abortedStep: string | undefined;
  #lastReplayedStep: string | undefined;

  /** The last step whose stored failure the handler was given. */
  get lastReplayedStep(): string | undefined {
    return this.#lastReplayedStep;
  }

  /** Returns the step that threw `error`, or else the oldest that an abort cut off, or else the last that it quotes. */
  stepOf(error: unknown): string | undefined {
    return this.#steps.get(error) ?? this.#abortedStep ?? this.#quotedStep(error);
  }

  has(error: unknown): boolean {
    return this.#steps.has(error);
  }

  findGiven(error: unknown): GivenError | undefined {
    return this.#given.get(error);
  }

  blame(step: string, error: unknown): void {
    this.#steps.set(error, step);
  }

  onAbort(oldestStep: string | undefined): void {
    this.#abortedStep = oldestStep;
  }

  onGiven(error: Error, given: GivenError): void {
    this.blame(given.step, error);
    this.#given.set(error, given);
    if (given.original === undefined) this.#lastReplayedStep = given.step;
  }

  #quotedStep(error: unknown): string | undefined {
    // A logged message includes those of its causes.
    const { message } = errorFields(toLoggedError(error));
    const isQuoted = (source: unknown) => isError(source) && source.message !== "" && message.includes(source.message);
    return [...this.#steps].findLast(([source]) => ignoreErrors(() => isQuoted(source)))?.[1];
  }
}
