/**
 * Keeps a cursor's loop from taking an earlier round's wait or call for its own.
 *
 * When an attempt begins, a stored name may belong to the round that it's resuming, or come before the loop. Only one
 * that comes up after the cursor has moved is surely from an earlier round. A retry resumes at that cursor, and couldn't
 * tell, so a `REUSED` entry lists the round's waits and calls, which every later attempt refuses.
 */

import { EntryKind, keyOf, type LedgerEntry, type WaitKey } from "../../core/model/runs/ledger.ts";
import { decodeValue, encodeTrusted } from "../../core/values/encoded-value.ts";
import type { CallGate } from "./call-gate.ts";
import type { CallMatcher } from "./call-matcher.ts";
import { repeatedNameError } from "./step-errors.ts";
import type { CursorState } from "./step-host.ts";
import type { StepWriter } from "./step-writer.ts";

interface CursorRoundsDeps {
  readonly gate: CallGate;
  readonly matcher: CallMatcher;
  readonly writer: StepWriter;
  readonly cursorState: () => CursorState;
}

export class CursorRounds {
  readonly #deps: CursorRoundsDeps;
  /** By `keyOf`, like `#admitted`. */
  readonly #refused: ReadonlySet<unknown>;
  readonly #admitted: string[] = [];
  /** How many of those came before the latest save of the cursor. */
  #earlierCount = 0;

  constructor(stored: readonly LedgerEntry[], deps: CursorRoundsDeps) {
    const reused = stored.filter(([kind]) => kind === EntryKind.REUSED);
    this.#refused = new Set(reused.flatMap(([, , keys]) => decodeValue(keys ?? undefined)));
    this.#deps = deps;
  }

  /** Call as the handler comes to a wait or a call. Returns false if it's an earlier round's. */
  admit(wait: WaitKey): boolean {
    const { matcher, cursorState } = this.#deps;
    const key = keyOf(...wait);
    if (this.#refused.has(key) || (cursorState() === "moved" && matcher.hasWait(wait))) return false;

    this.#admitted.push(key);
    return true;
  }

  /** Makes the job dead, for a wait or a call that wasn't admitted. Returns the error to throw. */
  async refuse([kind, name]: WaitKey): Promise<Error> {
    const { gate, writer } = this.#deps;
    const error = gate.mistake(repeatedNameError(name), name);

    // The rest of that round may have reused its names too.
    const key = keyOf(kind, name);
    const first = this.#admitted.indexOf(key);
    const rest = first === -1 ? [] : this.#admitted.slice(first + 1, this.#earlierCount);

    await writer.save([[EntryKind.REUSED, name, encodeTrusted([key, ...rest])]]);
    return error;
  }

  onCursorSave(): void {
    this.#earlierCount = this.#admitted.length;
  }
}
