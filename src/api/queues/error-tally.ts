import { fingerprintOf, summarizeMessage } from "../../core/model/runs/error-fingerprint.ts";
import { errorFields, type LoggedError } from "../../core/model/runs/logged-error.ts";

const maxComparedErrors = 10_000;
const maxDistinctErrors = 1_000;
const maxErrorChars = 200;

/** Every health check sees the same dead jobs' errors again. */
const fingerprints = new WeakMap<LoggedError, string>();

/** Returns what an error says, on one line. */
export function summarizeError(error: LoggedError): string {
  const { name, message } = errorFields(error);
  return summarizeMessage(message, maxErrorChars) || name;
}

/** Finds the most common error, by fingerprint. */
export class ErrorTally {
  readonly #groups = new Map<string, { readonly error: string; errorCount: number }>();
  #count = 0;
  #isPartial = false;

  /** Whether `add` ignores further errors, so there's no need to decode them. */
  get isPartial(): boolean {
    return this.#isPartial;
  }

  add(error: LoggedError | undefined): void {
    if (error === undefined) return;
    this.#isPartial ||= this.#count++ >= maxComparedErrors || this.#groups.size >= maxDistinctErrors;
    if (this.#isPartial) return;

    const fingerprint = fingerprints.get(error) ?? fingerprintOf(error);
    fingerprints.set(error, fingerprint);

    const group = this.#groups.get(fingerprint) ?? { error: summarizeError(error), errorCount: 0 };
    group.errorCount += 1;
    this.#groups.set(fingerprint, group);
  }

  merge(other: ErrorTally): void {
    this.#isPartial ||= other.#isPartial;
    for (const [fingerprint, added] of other.#groups) {
      const { error = added.error, errorCount = 0 } = this.#groups.get(fingerprint) ?? {};
      this.#groups.set(fingerprint, { error, errorCount: errorCount + added.errorCount });
    }
  }

  /** `errorCount` is exact, or 0 if there were too many errors to compare. */
  get mostCommon(): { readonly error: string; readonly errorCount: number } | undefined {
    const [group] = [...this.#groups.values()].sort((a, b) => b.errorCount - a.errorCount);
    return group && this.#isPartial ? { ...group, errorCount: 0 } : group;
  }
}
