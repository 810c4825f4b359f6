/**
 * A seeded simulation that drives an engine through crashes, full disks, clock steps, lost processes, and user
 * commands, in virtual time. The resulting log is then verified occurrence by occurrence.
 *
 * Set `KRON_SEED=n` to replay one round, or `KRON_ROUNDS=n` to run more.
 */

import * as assert from "uvu/assert";
import type { Claim } from "../../src/contract/work-api.ts";
import { awaitsTrustedClock } from "../../src/core/apply/apply-clock.ts";
import { checkState } from "../../src/core/checks/invariants.ts";
import { overlapPolicies } from "../../src/core/model/items/definition.ts";
import { encodeResult } from "../../src/core/model/payload.ts";
import { Kind } from "../../src/core/model/record.ts";
import type { ScheduleOptions } from "../../src/core/options/timer-options.ts";
import type { RunContext } from "../../src/handler/run-context.ts";
import type { AttemptResult } from "../../src/ports.ts";
import { EngineRig } from "../support/engine-rig.ts";
import { verifyAgainstReference } from "../support/reference-verifier.ts";
import { roundsOf, Seeded, seedFromEnvironment } from "../support/seeded.ts";
import { SimulatedWorkers, type WorkersHost } from "../support/simulated-workers.ts";
import { suite } from "../support/suite.ts";
import { assertLogVerifies } from "../support/verify-log.ts";

const test = suite("engine simulation");

const firstSeed = seedFromEnvironment();
const rounds = process.env.KRON_SEED === undefined ? Number(process.env.KRON_ROUNDS ?? roundsOf(12)) : 1;

/** An executing attempt, as seen by the overlap check. */
interface Executing {
  readonly isAborted: () => boolean;
  /** True if the attempt runs outside the process that has the callbacks, in a module host or a worker. */
  readonly isHosted: boolean;
}

/** A module attempt that the simulation can finish. */
interface HostedAttempt extends Executing {
  readonly end: (end: AttemptResult) => void;
}

/** Applies random actions to successive engines that share one log. */
class Simulation implements WorkersHost {
  readonly rig: EngineRig;
  /** Invariant violations observed while attempts were executing. */
  readonly violations: string[] = [];
  readonly #random: Seeded;
  /** Whether this round includes simulated workers. */
  readonly #hasWorkers: boolean;
  readonly #options = new Map<string, ScheduleOptions>();
  readonly #tokens = new Set<number>();
  /** Currently executing attempts, by timer ID. */
  readonly #executing = new Map<string, Set<Executing>>();
  /** Running module attempts, which are lost if their host dies. */
  readonly #hosted = new Set<HostedAttempt>();
  #jobs = 0;
  #generation = 0;
  #isCalm = false;

  constructor(random: Seeded) {
    this.#random = random;
    this.#hasWorkers = random.chance(0.5);
    this.rig = new EngineRig({ concurrency: random.int(1, 6), orphanAfterMs: 5_000, idleTurns: 2 });
  }

  async run(steps: number): Promise<void> {
    this.#registerHandlers();
    for (let n = 0; n < this.#random.int(2, 7); n++) await this.#schedule(`t${n}`);
    for (let step = 0; step < steps; step++) {
      await this.#randomAction();
      await this.rig.clock.advance(this.#random.int(0, 4_000));
    }
    await this.#quiesce();
  }

  get isCalm(): boolean {
    return this.#isCalm;
  }

  get random(): Seeded {
    return this.#random;
  }

  onClaimed(claim: Claim, isHeld: () => boolean): void {
    this.check(!this.#tokens.has(claim.fencingToken), "each attempt goes to one worker");
    this.#tokens.add(claim.fencingToken);
    this.#recordStart(claim.timerId, { isAborted: () => !isHeld(), isHosted: true });
  }

  get tokens(): ReadonlySet<number> {
    return this.#tokens;
  }

  /** Clears all faults, restores every handler, resumes every timer, and lets the work drain. */
  async #quiesce(): Promise<void> {
    this.#isCalm = true;
    this.rig.log.isFull = false;
    if (this.rig.log.isHeld) this.rig.log.release();
    this.#restoreHandlers();
    await this.rig.clock.advance("2s");
    for (const [id, options] of this.#options) await this.rig.declare(id, options, this.#createHandler(id));
    for (const id of this.#options.keys()) await this.rig.settle(this.rig.commands.resume(id).catch(() => undefined));
    await this.rig.clock.advance("5m");
  }

  async #randomAction(): Promise<void> {
    const random = this.#random;
    const { rig } = this;
    const id = random.pick([...this.#options.keys()]);
    const ignore = (): void => undefined;
    switch (random.int(0, 22)) {
      case 0:
        return this.#crash();
      case 1:
        // Commit some of the in-flight entries. A crash loses the rest.
        rig.log.isHeld = true;
        await rig.clock.advance(random.int(0, 3_000));
        rig.log.commit(random.int(0, 3));
        if (random.chance(0.5)) return this.#crash();
        rig.log.release();
        return;
      case 2:
        rig.log.isFull = !rig.log.isFull;
        return;
      case 3:
        void rig.commands.pause(id).catch(ignore);
        return;
      case 4:
      case 5:
        void rig.commands.resume(id).catch(ignore);
        return;
      case 6:
        void rig.commands.cancel(id, random.chance(0.5)).catch(ignore);
        if (random.chance(0.5)) void this.#schedule(id);
        return;
      case 7:
      case 8:
        for (let n = random.int(1, 3); n > 0; n--) void rig.commands.trigger(id).catch(ignore);
        return;
      case 9:
        rig.clock.stepWallClock(random.int(-8_000, 20_000));
        return;
      case 18:
        rig.clock.stepWallClock(random.pick([-3_600_000, 3_600_000]));
        return;
      case 19:
        for (const { jobId } of rig.history(id).slice(0, 2))
          void rig.changeJob(jobId ?? id, "retry", { requestId: `${random.int(0, 20)}` }).catch(ignore);
        return;
      case 20:
        for (const run of rig.engine.state.runs.values())
          void rig.changeJob(rig.engine.state.jobIdOf(run), "cancel", { abort: true }).catch(ignore);
        return;
      case 10:
        rig.clock.suspend(random.int(1, 120_000));
        return;
      case 21:
        // Jobs that finish faster than the log can commit, to exercise prefetching.
        rig.log.isHeld = true;
        for (let n = random.int(1, 40); n > 0; n--) {
          this.#jobs += 1;
          void rig.schedule(`quick-${this.#jobs}`, { after: 0, task: "quick" }).catch(ignore);
        }
        for (let n = random.int(1, 9); n > 0; n--) {
          await rig.clock.advance(random.int(1, 30));
          rig.log.commit();
        }
        rig.log.release();
        return;
      case 11:
      case 12:
        return this.#removeHandlers();
      case 13:
      case 14:
        return this.#restoreHandlers();
      case 15:
        // The module host dies.
        for (const attempt of [...this.#hosted]) attempt.end({ kind: "lost", error: new Error("The host exited") });
        return;
      case 22:
        void rig.changeJob(id, "promote").catch(ignore);
        return;
      default:
        await this.#schedule(id);
    }
  }

  async #crash(): Promise<void> {
    this.rig.crash();
    this.#generation += 1;
    this.#executing.clear();
    this.#hosted.clear();
    if (this.#random.chance(0.5)) await this.rig.clock.advance(this.#random.int(1, 30_000));
    this.rig.start();
    this.#registerHandlers();
    // Most timers get their handlers back immediately. The rest get them later, or not until the next restart.
    for (const [id, options] of this.#options) {
      if (this.#random.chance(0.8))
        void this.rig.schedule(id, options, this.#createHandler(id), { isDeclared: true }).catch(() => undefined);
    }
  }

  async #schedule(id: string): Promise<void> {
    const options = this.#randomOptions();
    const result = this.rig.schedule(id, options, this.#createHandler(id)).catch(() => undefined);
    this.#options.set(id, options);
    await this.rig.clock.settle();
    // Not awaited, because it can't settle while the log is held.
    void result;
  }

  #randomOptions(): ScheduleOptions {
    const random = this.#random;
    const schedule: ScheduleOptions = random.pick([
      { every: random.int(1, 9) * 1_000 },
      { every: random.int(300, 5_000) },
      { cron: random.pick(["* * * * * *", "*/5 * * * * *", "*/7 * * * * *", "@reboot"]) },
      { after: random.int(0, 20_000) },
      { at: this.rig.clock.nowMs() + random.int(-30_000, 30_000) },
    ]);
    const overlap = random.pick(overlapPolicies);
    return {
      ...schedule,
      ...random.pick([{}, {}, { module: "./job.js" }, { task: this.#hasWorkers ? "job" : "own" }, { task: "own" }]),
      overlap,
      ...(overlap === "allow" && random.chance(0.5) && { concurrency: random.int(1, 3) }),
      retry: random.pick([
        false,
        { maxAttempts: random.int(1, 4), backoff: random.pick(["fixed", "linear"]), base: random.int(0, 3_000) },
      ]),
      misfire: random.pick(["skip", "once", "all", { mode: "all", max: 2 }, { mode: "once", within: "5s" }]),
      ...(random.chance(0.4) && { timeout: random.int(500, 3_000) }),
      grace: random.int(0, 2_000),
      ...("every" in schedule &&
        random.chance(0.3) && { jitter: { maxDelay: 200, mode: random.pick(["stable", "random"]) } }),
    };
  }

  /** Removes the process that has some of the callbacks, along with its running attempts. */
  #removeHandlers(): void {
    const ids = this.#knownIds().filter(() => this.#random.chance(0.5));
    for (const id of ids) {
      for (const other of this.#executing.get(id) ?? []) if (!other.isHosted) this.#executing.get(id)?.delete(other);
    }
    this.rig.leave(...ids);
  }

  #restoreHandlers(): void {
    this.rig.rejoin(...this.#knownIds());
  }

  #knownIds(): string[] {
    const { items } = this.rig.engine.state;
    return [...this.#options.keys()].filter((id) => items.indexOf(id) !== undefined);
  }

  /**
   * Registers tasks and the module host. Most modules finish on their own, some when aborted, some when terminated, and
   * some never.
   */
  #registerHandlers(): void {
    const generation = this.#generation;
    if (this.#hasWorkers) new SimulatedWorkers(this, generation);
    this.rig.task("own", (context) => this.#createHandler(context.timerId)(context));
    this.rig.task("quick", ({ fencingToken }) => {
      this.check(!this.#tokens.has(fencingToken), "an attempt is executed once");
      this.#tokens.add(fencingToken);
      return this.rig.sleep(this.#random.int(0, 2));
    });
    const random = this.#random;
    const { rig } = this;
    rig.targets.onStart = (attempt) => {
      const id = attempt.spec.timerId;
      this.check(!this.#tokens.has(attempt.spec.fencingToken), "an attempt is executed once");
      this.#tokens.add(attempt.spec.fencingToken);
      let isFinished = false;
      const hosted: HostedAttempt = {
        isAborted: () => attempt.aborts.length > 0,
        isHosted: true,
        end: (end) => {
          if (isFinished) return;
          isFinished = true;
          if (generation === this.#generation) {
            this.#hosted.delete(hosted);
            this.#executing.get(id)?.delete(hosted);
          }
          attempt.end(end);
        },
      };
      this.#recordStart(id, hosted);
      this.#hosted.add(hosted);
      const error = new Error("boom");
      const finishAfter = (ms: number, end: AttemptResult): void => void rig.clock.wakeAfter(ms, () => hosted.end(end));
      if (random.chance(0.1)) return hosted.end({ kind: "succeeded", ...encodeResult(1) });
      if (this.#isCalm || random.chance(0.8)) {
        const end = random.pick<AttemptResult>([
          { kind: "succeeded", ...encodeResult({ n: 1 }) },
          { kind: "failed", error },
          { kind: "lost", error },
        ]);
        finishAfter(random.int(0, 6_000), end);
      }
      if (random.chance(0.6)) attempt.onAbort = () => finishAfter(random.int(0, 2_500), { kind: "failed", error });
      attempt.onTerminate = () => {
        this.check(attempt.aborts.length === 1, "an attempt is aborted exactly once before it's terminated");
        this.check(attempt.terminations === 1, "an attempt is terminated once");
        const termination = random.pick(["thread-terminated", "process-killed"] as const);
        if (random.chance(0.9)) finishAfter(random.pick([0, 10, 4_000, 7_000]), { kind: "lost", error, termination });
      };
    };
  }

  /** Returns a handler with a random duration and outcome. Some ignore their abort signal, and some never finish. */
  #createHandler(id: string) {
    return async (context: RunContext): Promise<unknown> => {
      const generation = this.#generation;
      const random = this.#random;
      this.check(!this.#tokens.has(context.fencingToken), "an attempt is executed once");
      this.#tokens.add(context.fencingToken);
      const executing: Executing = { isAborted: () => context.signal.aborted, isHosted: false };
      this.#recordStart(id, executing);
      const honorsAbort = random.chance(0.7);
      try {
        if (random.chance(0.2)) return 1;
        await new Promise<void>((resolve, reject) => {
          if (!random.chance(0.05)) this.rig.clock.wakeAfter(random.int(0, 6_000), resolve);
          if (honorsAbort) context.signal.addEventListener("abort", () => reject(context.signal.reason));
        });
        if (random.chance(0.3)) throw new Error("boom");
        return { generation };
      } finally {
        if (generation === this.#generation) this.#executing.get(id)?.delete(executing);
      }
    };
  }

  /** Collects a violation for later, since throwing inside a handler would only fail that attempt. */
  check(condition: boolean, message: string): void {
    if (!condition) this.violations.push(message);
  }

  /** Unless overlap is `allow`, any attempt that's still executing when another starts must have been aborted. */
  #recordStart(id: string, executing: Executing): void {
    const others = this.#executing.get(id) ?? new Set();
    this.#executing.set(id, others);
    if (this.rig.row(id).definition.overlap !== "allow") {
      for (const other of others) this.check(other.isAborted(), `${id} overlaps with itself`);
    }
    others.add(executing);
  }
}

test("a short random history accounts for every occurrence", () => simulate({ roundCount: 1, stepCount: 15 }));

test.slow(`random histories account for every occurrence (${rounds} rounds from seed ${firstSeed})`, () =>
  simulate({ roundCount: rounds, stepCount: 60 }),
);

async function simulate({ roundCount, stepCount }: Record<"roundCount" | "stepCount", number>): Promise<void> {
  const terminations: Record<string, number> = {};
  const totals = { succeeded: 0, dead: 0, cancelled: 0, lost: 0, released: 0, missed: 0, skipped: 0 };
  for (let round = 0; round < roundCount; round++) {
    const seed = firstSeed + round;
    const simulation = new Simulation(new Seeded(seed));
    const { rig } = simulation;
    try {
      await simulation.run(stepCount);
      assert.equal(simulation.violations, [], simulation.violations.join("; "));
      const tally = verifyAgainstReference(rig.store.entries());
      for (const name of Object.keys(totals) as (keyof typeof totals)[]) totals[name] += tally[name];
      for (const token of simulation.tokens)
        assert.ok(tally.tokens.has(token), "every executed attempt has a start record");
      compareStates(rig, tally.state);
      assert.equal(checkState(rig.engine.state), []);
      const { state: _state, tokens: _tokens, ...counts } = tally;
      assert.equal(assertLogVerifies(rig.store.entries()), counts, "the model and the verifier agree");
      countTerminations(rig, terminations);
      checkLiveness(rig);
    } catch (error) {
      throw new Error(`KRON_SEED=${seed}: ${error instanceof Error ? error.stack : String(error)}`);
    }
    rig.crash();
  }
  console.log(`simulation from seed ${firstSeed}: ${JSON.stringify({ ...totals, ...terminations })}`);
}

/** Tallies the forced terminations in the log, by method. */
function countTerminations(rig: EngineRig, terminations: Record<string, number>): void {
  for (const [, ...records] of rig.store.entries()) {
    for (const record of records) {
      const termination =
        record[0] === Kind.RUN_CANCELLED ? record[4] : record[0] === Kind.RUN_TIMED_OUT ? record[7] : undefined;
      if (typeof termination === "string") terminations[termination] = (terminations[termination] ?? 0) + 1;
    }
  }
}

/** Asserts that replaying the log reproduces the live state. */
function compareStates(rig: EngineRig, replayed: EngineRig["engine"]["state"]): void {
  const { state } = rig.engine;
  for (let itemIndex = 0; itemIndex < state.items.indexCount; itemIndex++) {
    assert.equal(replayed.items.numbers(itemIndex), state.items.numbers(itemIndex));
  }
  assert.equal([...replayed.runs.values()], [...state.runs.values()]);
}

/**
 * Asserts that nothing is stuck after five quiet minutes: due work has started, and every waiting run has a reason to
 * wait.
 */
function checkLiveness(rig: EngineRig): void {
  const { state: engineState, scheduler } = rig.engine;
  const { items } = engineState;
  for (let itemIndex = 0; itemIndex < items.indexCount; itemIndex++) {
    const id = items.idOf(itemIndex) ?? "";
    const view = rig.view(id);
    const { schedule } = rig.row(id).definition;
    if (["running", "retrying", "waiting", "cancelled", "completed", "dead", "missed"].includes(view.state)) continue;
    if (schedule.kind === "cron" && schedule.expression === "@reboot") continue;
    assert.ok(view.nextRunAtMs !== undefined, `${id} has a next due time: ${JSON.stringify(view)}`);
    // After a backward clock step, the round may end with the clock still distrusted. Cron timers scheduled since then
    // have to wait.
    if (scheduler.slots.shared.freeCount > 0 && !awaitsTrustedClock(engineState, itemIndex))
      assert.ok(view.nextRunAtMs >= rig.clock.nowMs(), `${id} is not overdue: ${JSON.stringify(view)}`);
  }
  if (scheduler.slots.shared.freeCount > 0) {
    for (const run of engineState.runs.values()) {
      const others = [...engineState.runs.values()].filter(
        ({ itemIndex, state }) => itemIndex === run.itemIndex && state === "running",
      );
      if (run.state === "waiting")
        assert.ok(others.length > 0 || items.liveRuns.get(run.itemIndex) > 1, "a run waits for another");
      if (run.state === "retrying" && others.length === 0)
        assert.ok(run.retryAtMs >= rig.clock.nowMs(), "a retry is not overdue");
    }
  }
  assert.is(rig.engine.logWriter.isWritable, true);
}

test.run();
