/**
 * Takes a call to `invoke` or `invokeMany` to its outcome.
 *
 * It's a wait that only its children can end. The first attempt to reach it has the engine create them, and ends there.
 * A later one reads their outcomes, and holds a `SEEN` entry until the handler carries on. Once that's saved, a failure
 * stands. Until then, retrying the job retries the children that didn't complete.
 */

import { anyList, type Children, isCompleted, isSameList } from "../../../core/model/runs/children.ts";
import type { DependencyResult } from "../../../core/model/runs/dependency-result.ts";
import { EntryKind, type LedgerEntry, parseStepName } from "../../../core/model/runs/ledger.ts";
import { parseRunId } from "../../../core/model/runs/run.ts";
import { maxDurationMs } from "../../../core/time/duration.ts";
import { decodeValue, encodeTrusted } from "../../../core/values/encoded-value.ts";
import { codeOf } from "../../../primitives/errors.ts";
import { readOutcomes } from "../../engine-calls.ts";
import { guardMissingResults } from "../../missing-results.ts";
import type { CallGate } from "../call-gate.ts";
import type { CallMatcher, ChildrenClaim } from "../call-matcher.ts";
import type { ErrorSources } from "../error-sources.ts";
import { postponedError, waitError, withoutRetry } from "../step-errors.ts";
import type { Outcome, StepHost } from "../step-host.ts";
import type { StepWriter } from "../step-writer.ts";
import type { WaitCalls } from "../wait-calls.ts";
import { changedLengthError, changedListError, childErrorOf, outsideTaskError } from "./child-errors.ts";
import { type ChildList, parseChild, parseChildren } from "./child-list.ts";

interface ChildCallsDeps {
  readonly host: StepHost;
  readonly gate: CallGate;
  readonly matcher: CallMatcher;
  readonly waits: WaitCalls;
  readonly writer: StepWriter;
  readonly sources: ErrorSources;
}

interface FinishedCall {
  readonly name: string;
  readonly outcomes: readonly DependencyResult[];
  /** Whether an earlier attempt has carried on from here. */
  readonly isSeen: boolean;
}

/** The output of `run.invoke`. With `snoozeMs`, it did nothing. */
interface InvokeResponse {
  readonly snoozeMs?: number;
  readonly reason?: string;
}

/** The engine would refuse another attempt for the same reason. */
const refusalPattern = /^KRON_(\w+_INVALID|JOB_NOT_FOUND|FORBIDDEN|LIMIT_REACHED)$/;

/** Each public method resolves to what the handler should see, or rejects to halt the attempt. */
export class ChildCalls {
  readonly #deps: ChildCallsDeps;

  constructor(deps: ChildCallsDeps) {
    this.#deps = deps;
  }

  async invoke(rawName: unknown, task: unknown, payload: unknown, options: unknown): Promise<Outcome> {
    const { sources } = this.#deps;
    const { name, outcomes, isSeen } = await this.#call(rawName, () => parseChild(task, payload, options));
    const outcome = outcomes[0] as DependencyResult;

    const failure = childErrorOf(outcome);
    if (failure === undefined) return { kind: "returned", value: outcome.result };

    // The child has had its own retries.
    const error = withoutRetry(failure);
    if (isSeen) sources.onGiven(error, { step: name });
    else sources.blame(name, error);
    return { kind: "failed", error };
  }

  async invokeMany(rawName: unknown, args: readonly unknown[]): Promise<Outcome> {
    const { outcomes } = await this.#call(rawName, () => parseChildren(args));
    return { kind: "returned", value: guardMissingResults(outcomes) };
  }

  async #call(rawName: unknown, parseList: () => ChildList): Promise<FinishedCall> {
    const { gate, matcher, waits, writer } = this.#deps;
    gate.admitWait("children");

    const given = gate.check(() => parseStepName(rawName));
    const list = gate.check(parseList, given);
    const name = matcher.resolveName(given, list.formerly);

    const { stored, seen } = gate.check(() => matcher.claimChildren(name, list.children.length), name);
    // `keepProgress` only vouches for this list, even if its length is wrong. A later one could give an item another's outcome.
    if (stored?.children.digest === anyList) await this.#saveDigest(name, list);
    gate.check(() => this.#requireSameList(name, list, stored), name);

    await waits.arrive("children", name, stored);
    if (stored === undefined) throw await this.#start(name, list);

    waits.reach(stored);

    // The engine already has the children, and only has to retry them.
    if (seen === undefined && !this.#isOver(stored.children)) throw await this.#start(name, { ...list, children: [] });

    const outcomes = await this.#read(name, seen);
    gate.onWaitOver();
    if (seen === undefined) writer.hold(matcher.createSeenEntry(name, outcomes));
    return { name, outcomes, isSeen: seen !== undefined };
  }

  #requireSameList(name: string, { method, children, digest }: ChildList, stored: ChildrenClaim["stored"]): void {
    if (stored === undefined) return;

    const { length } = stored.children.outcomes;
    if (length !== children.length) throw changedLengthError(name, length, children.length);

    // An `invoke`'s name identifies its child.
    if (method === "invokeMany" && !isSameList(stored.children, length, digest)) throw changedListError(name);
  }

  async #saveDigest(name: string, { digest }: ChildList): Promise<void> {
    const { gate, writer } = this.#deps;
    await writer.save([{ kind: EntryKind.DIGEST, name, value: encodeTrusted(digest) }]);
    gate.requireOpen();
  }

  /** A failure stands for the rest of the run that it ended in. Retrying the job starts another. */
  #isOver({ endedIn, outcomes }: Children): boolean {
    return endedIn === parseRunId(this.#deps.host.context.runId) || outcomes.every(isCompleted);
  }

  /** Has the engine start the children. Returns the error that ends the attempt. */
  async #start(name: string, { children: jobs, digest }: ChildList): Promise<Error> {
    const { host, gate } = this.#deps;
    const response = await this.#await(name, host.callEngine({ operation: "run.invoke", name, jobs, digest }));
    if (response === undefined) return gate.mistake(outsideTaskError(), name);

    const { snoozeMs, reason } = response as InvokeResponse;
    if (reason !== undefined) host.context.log.warn(reason);
    if (snoozeMs !== undefined) return gate.decide(postponedError(snoozeMs));
    return gate.decide(waitError({ kind: EntryKind.CHILDREN, name }, { snoozeMs: maxDurationMs }));
  }

  async #read(name: string, seen: LedgerEntry | undefined): Promise<readonly DependencyResult[]> {
    const copy = decodeValue(seen?.value ?? undefined) as DependencyResult[] | undefined;
    return copy ?? (await this.#await(name, readOutcomes(this.#deps.host.callEngine, name)));
  }

  /** Awaits the engine's answer, and treats a refusal as a mistake. */
  async #await<Result>(name: string, answer: Promise<Result>): Promise<Result> {
    const { gate } = this.#deps;
    const result = await answer.catch((error: unknown) => {
      throw refusalPattern.test(String(codeOf(error))) ? gate.mistake(error, name) : error;
    });

    gate.requireOpen();
    return result;
  }
}
