/** Takes a call to `step` to its outcome: the stored one, or else a new one, which is stored in turn. */

import { types } from "node:util";
import { EntryKind, maxStepBytes, parseStepName } from "../../core/model/runs/ledger.ts";
import { optionError, validateOptions } from "../../core/options/option-parser.ts";
import { parseDuration } from "../../core/time/duration.ts";
import { decodeValue, encodeValue } from "../../core/values/encoded-value.ts";
import { describe, quote } from "../../primitives/describe.ts";
import { maxWaitMs } from "../../system/system.ts";
import type { CallGate } from "./call-gate.ts";
import type { CallMatcher, Stored } from "./call-matcher.ts";
import type { Ending } from "./ending.ts";
import type { ErrorSources } from "./error-sources.ts";
import type { OlderSteps } from "./older-steps.ts";
import type { Replay } from "./replay.ts";
import type { ReplayedOutput } from "./replayed-output.ts";
import { decodeStepError, encodeStepError, LateFailure, returnedGeneratorError } from "./step-errors.ts";
import type { Outcome, Pending, StepHost } from "./step-host.ts";
import type { StepRunner, StepSpec } from "./step-runner.ts";
import type { StepWriter } from "./step-writer.ts";
import type { TryReporter } from "./try-reporter.ts";
import { InFlight, type Turns } from "./turns.ts";

interface StepCallsDeps {
  readonly host: StepHost;
  readonly gate: CallGate;
  readonly matcher: CallMatcher;
  readonly replay: Replay;
  readonly output: ReplayedOutput;
  readonly runner: StepRunner;
  readonly writer: StepWriter;
  readonly reporter: TryReporter;
  readonly sources: ErrorSources;
  readonly ending: Ending;
  readonly turns: Turns;
  readonly unansweredSteps: InFlight;
  readonly older: OlderSteps | undefined;
}

interface StepCall extends StepSpec {
  /** See `StepValue`. */
  readonly seen: number;
}

const optionNames: ReadonlySet<string> = new Set(["timeout"]);

export class StepCalls {
  readonly #deps: StepCallsDeps;
  /** The results that are on their way to the log, and then to the handler. */
  readonly #results = new InFlight();

  constructor(deps: StepCallsDeps) {
    this.#deps = deps;
  }

  step(name: unknown, work: unknown, options: unknown): Pending {
    try {
      return this.#step(name, work, options);
    } catch (error) {
      return Promise.reject(error);
    }
  }

  #step(rawName: unknown, rawWork: unknown, options: unknown): Pending {
    const { host, gate, matcher, older, replay, turns, unansweredSteps } = this.#deps;
    gate.admitStep();

    const given = gate.check(() => parseStepName(rawName));
    const name = older === undefined ? given : gate.check(() => older.nameStep(given), given);
    const work = gate.check(() => parseWork(rawWork), name);
    const timeoutMs = gate.check(() => parseTimeout(options), name);
    const stored = gate.check(() => matcher.claimStep(name), name);

    if (stored !== undefined) {
      replay.reach(stored.position);
      unansweredSteps.onStart();
      return turns.replay(stored.position, () => this.#replay(name, stored));
    }

    // After a restart or a round, a service mustn't answer with what it remembers.
    const idempotencyKey = `${host.context.idempotencyKey}${matcher.keyMarkOf(name)}:${older?.keySuffixOf(name) ?? name}`;
    return unansweredSteps.add(this.#run({ name, work, timeoutMs, idempotencyKey, seen: matcher.seen }));
  }

  #replay(name: string, { kind, position, value }: Stored): Outcome {
    const { matcher, output, sources, unansweredSteps } = this.#deps;
    unansweredSteps.onSettled();
    output.onStoredCall(position);
    matcher.markSeen(position);
    if (kind === EntryKind.STEP) return { kind: "returned", value: decodeValue(value) };

    const error = decodeStepError(value);
    sources.onGiven(error, { step: name });
    return { kind: "failed", error };
  }

  async #run(call: StepCall): Promise<Outcome> {
    const { host, gate, replay, output, runner, writer, reporter } = this.#deps;
    const { name } = call;
    const { signal } = host.context;
    if (replay.holdForCall(name) !== undefined) {
      await replay.awaitOtherBranches();
      gate.requireOpen();
      gate.requireNoHold(replay.holdForCall(name));
    }
    output.onNewCall();

    // The step may be the handler's reaction to a failure, such as a refund, so that failure has to stand.
    const heldSaved = writer.saveHeld();
    if (heldSaved !== undefined) await heldSaved;

    signal.throwIfAborted();
    writer.onStart(name);
    reporter.onStart(name);
    const outcome = await runner.run(call);

    // An aborted step may have returned with its work undone.
    signal.throwIfAborted();
    if (outcome.kind === "failed") return this.#fail(call, outcome.error, reporter.onFailure(name, outcome.error));
    return this.#results.add(this.#succeed(call, outcome.value, reporter.onSuccess(name)));
  }

  async #succeed({ name, seen }: StepCall, result: unknown, durationMs: number): Promise<Outcome> {
    const { gate, matcher, writer, turns } = this.#deps;
    if (types.isGeneratorObject(result)) throw gate.mistake(returnedGeneratorError(`The step ${quote(name)}`), name);

    const value = gate.check(() => encodeValue(result, `result of step ${quote(name)}`, maxStepBytes), name);
    const [entry, position] = gate.check(
      () => matcher.createEntry(EntryKind.STEP, name, [value ?? null, seen], durationMs),
      name,
    );

    // A handler that's still running has outlived the failures that it was given, and they came first.
    await Promise.all([gate.isOpen && writer.saveHeld(), writer.save([entry])]);

    await turns.take();
    matcher.markSeen(position);
    return { kind: "returned", value: decodeValue(value) };
  }

  /** Halts the attempt if the step will be retried. Otherwise the handler gets a copy of the error. */
  async #fail({ name, seen }: StepCall, thrown: unknown, durationMs: number): Promise<Outcome> {
    const { host, gate, matcher, writer, sources, ending, turns } = this.#deps;
    gate.requireOpen();
    const isRetryAllowed = await host.allowsRetry(thrown);

    // Results that are being saved come first in the ledger, so they have to reach the handler first too.
    await turns.takeAfter(this.#results);
    gate.requireOpen();
    if (isRetryAllowed && ending.leadsToAnotherAttempt(thrown)) throw thrown;
    if (gate.hasReturned) throw new LateFailure(name, thrown);

    const value = encodeStepError(thrown);
    const [entry, position] = gate.check(
      () => matcher.createEntry(EntryKind.FAILURE, name, [value, seen], durationMs),
      name,
    );
    writer.hold(entry);
    matcher.markSeen(position);

    const error = decodeStepError(value);
    sources.onGiven(error, { step: name, original: { thrown, entry } });
    return { kind: "failed", error };
  }
}

function parseWork(work: unknown): StepSpec["work"] {
  if (typeof work === "function") return work as StepSpec["work"];
  throw optionError("step", `Expected a function after the step's name, got ${describe(work)}`);
}

function parseTimeout(options: unknown): number | undefined {
  if (options === undefined || options === null) return undefined;

  const { timeout } = validateOptions(options, "the step() options", "", optionNames);
  return timeout === undefined ? undefined : parseDuration(timeout, "timeout", { minMs: 1, maxMs: maxWaitMs });
}
