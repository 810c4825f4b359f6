/**
 * Answers one attempt's calls to `isPast`. A true answer is a bet that the handler will go on to reach what the job has
 * done since. If a deploy has removed that too, the handler may have skipped the present, so the job is held.
 */

import { isStep, type LedgerEntry, withoutNumber } from "../../../core/model/runs/ledger.ts";
import { presentEntry } from "../../../core/model/runs/ledger-notes.ts";
import type { Hold } from "../../../core/model/runs/step-report.ts";
import type { CodeIdentity } from "../../identity/code-identity.ts";
import { unconfirmedSkipHold } from "../holds.ts";
import type { NameUses } from "./name-uses.ts";
import type { OwnCode } from "./own-code.ts";
import type { StoredPath } from "./stored-path.ts";
import type { TriedSteps } from "./tried-steps.ts";

interface PastChecksDeps {
  readonly path: StoredPath;
  readonly tried: TriedSteps;
  readonly uses: NameUses;
  readonly code: OwnCode;
}

export interface PastAnswer {
  readonly isPast: boolean;
  /** Unless this is saved before anything else is, a later attempt may get another answer. */
  readonly note?: LedgerEntry;
}

export class PastChecks {
  readonly #deps: PastChecksDeps;
  readonly #askCounts = new Map<string, number>();
  /** The first name that has been past since the handler last reached something. */
  #unconfirmed: string | undefined;
  #hasReliedOnTry = false;

  constructor(deps: PastChecksDeps) {
    this.#deps = deps;
  }

  get isConfirmed(): boolean {
    return this.#unconfirmed === undefined;
  }

  /** Whether an answer was only true because of a step that the job has tried, and not finished. */
  get hasReliedOnTry(): boolean {
    return this.#hasReliedOnTry;
  }

  ask(name: string, identify: () => CodeIdentity): PastAnswer {
    const { path, code } = this.#deps;
    const count = (this.#askCounts.get(name) ?? 0) + 1;
    this.#askCounts.set(name, count);

    const uses = this.#deps.uses.of(name);
    const ahead = path.ahead();
    if (uses.isMade || count >= uses.presentFrom) return { isPast: false };
    if (ahead !== undefined && withoutNumber(ahead.name) === name) return { isPast: false };

    const hasFinishedMore = ahead !== undefined && !(isStep(ahead) && code.ranStepsFrom(path.furthest, identify()));
    if (hasFinishedMore || this.#triedAhead() !== undefined) {
      this.#unconfirmed ??= name;
      this.#hasReliedOnTry ||= !hasFinishedMore;
      return { isPast: true };
    }

    uses.presentFrom = count;
    return { isPast: false, note: presentEntry(name, count) };
  }

  /** Call as the handler comes to something that the job has finished or tried. */
  confirm(): void {
    this.#unconfirmed = undefined;
  }

  /** Call before a new call that nothing else holds. */
  holdForCall(): Hold | undefined {
    return this.#holdFor(this.#triedAhead());
  }

  /** Call as the handler returns, or ends its round. */
  holdForEnd(): Hold | undefined {
    return this.#holdFor(this.#deps.path.ahead());
  }

  #holdFor(unreached: LedgerEntry | undefined): Hold | undefined {
    return this.#unconfirmed === undefined ? undefined : unreached && unconfirmedSkipHold(this.#unconfirmed, unreached);
  }

  #triedAhead(): LedgerEntry | undefined {
    const { tried, path } = this.#deps;
    return tried.hasMadeNewCall ? undefined : tried.findOwed(path.furthest)?.entry;
  }
}
