/**
 * Combines the features at random on a virtual clock, because faults cluster where they meet. Every job has to end, or
 * say why it's waiting, and each feature's own guarantee has to hold.
 */

import assert from "node:assert/strict";
import { batch, type JobOptions, type Kron, type RunContext, SnoozeError } from "../../src/index.ts";
import { VirtualClock } from "../../src/testing.ts";
import { createKron, freshDirectory, removeDirectories } from "../support/runtimes.ts";
import { roundsOf, Seeded, seedFromEnvironment } from "../support/seeded.ts";
import { suite } from "../support/suite.ts";

const test = suite("features in combination");

const [batchSize, throttleMs, expireAfterMs] = [3, 20_000, 15_000];
const unfinished = ["waiting", "running", "retrying", "scheduled", "blocked", "paused"] as const;

/** A request, which also tells its handler what to do. */
interface Plan {
  readonly number: number;
  readonly group: string;
  readonly durationMs: number;
  readonly failureCount: number;
  readonly snoozes: boolean;
  readonly savesCursors: boolean;
  readonly expires: boolean;
  readonly dependsOn: readonly string[];
}

type Context = RunContext<Plan, number>;

/** These handlers only wait for virtual time or the log, so there's no need to give them real time to finish. */
class ImpatientClock extends VirtualClock {
  override onIdle(check: Parameters<VirtualClock["onIdle"]>[0]): () => void {
    return super.onIdle(() => {
      let result = check();
      for (let count = 0; count < 100 && result === false; count++) result = check();
      return result;
    });
  }
}

class World {
  readonly clock = new ImpatientClock();
  readonly problems: string[] = [];
  /** The latest request for each ID, and the latest one that a handler has seen. */
  readonly requested = new Map<string, number>();
  readonly handled = new Map<string, number>();
  /** The jobs that have left their place in line, for a pause or a retry. */
  readonly disturbed = new Set<string>();
  kron!: Kron;
  readonly #dataDir = freshDirectory();
  readonly #lines = new Map<string, { runIds: string[]; dueMs: number }>();
  readonly #throttledAtMs = new Map<string, { runId: string; atMs: number }>();
  readonly #cursors = new Map<string, number>();

  async start(): Promise<void> {
    const kron = createKron({ clock: this.clock, dataDir: this.#dataDir, durability: "everysec", ipc: false });
    const options = { group: ({ group }: Plan) => group, retry: { base: "4s" } };
    const handle = (context: Context) => this.#handle(context);
    const handleAll = (jobs: readonly RunContext<Plan>[]) => {
      this.#check(jobs.length <= batchSize, "a batch is too large");
      return Promise.all(jobs.map((job) => handle(job as Context).catch((error: Error) => error)));
    };

    kron.queue("ordered", { ordered: true, concurrency: 2 });
    for (const name of ["create", "delete"]) kron.task(name, { ...options, queue: "ordered" }, handle);
    kron.task("limited", { ...options, groupConcurrency: 2, groupRate: "2/5s" }, handle);
    kron.task("batched", options, batch({ size: batchSize, wait: "2s" }, handleAll));
    await kron.start();
    this.kron = kron;
  }

  async #handle(context: Context): Promise<void> {
    const { payload: plan, jobId, runId, attempt, snoozeCount, cursor = 0, saveCursor } = context;
    this.handled.set(jobId, Math.max(plan.number, this.handled.get(jobId) ?? 0));
    this.#checkOrder(context);
    this.#checkTiming(context);
    this.#check(cursor >= (this.#cursors.get(runId) ?? 0), `${jobId} lost its cursor`);

    const results = await context.dependencies();
    const awaited = results.filter(({ state }) => state === "completed").map(({ id }) => id);
    this.#check(
      plan.dependsOn.every((id) => awaited.includes(id)),
      `${jobId} started before a dependency`,
    );

    for (let step = cursor; step < 2; step++) {
      await this.#sleep(plan.durationMs, context.signal);
      if (!plan.savesCursors) break;
      await saveCursor(step + 1);
      this.#cursors.set(runId, step + 1);
    }
    if (plan.snoozes && snoozeCount === 0) throw new SnoozeError("6s");
    if (attempt <= plan.failureCount) throw new Error("Failed");
  }

  #checkOrder({ queue, group = "", jobId, runId, scheduledAtMs }: Context): void {
    const line = this.#lines.get(group) ?? { runIds: [], dueMs: 0 };
    if (queue !== "ordered" || line.runIds.at(-1) === runId) return;

    this.#check(!line.runIds.includes(runId), `${jobId} was overtaken after it had started`);
    // A follow-up only gets in line once its earlier run has finished.
    const isInLine = !this.disturbed.has(jobId) && jobId.startsWith("job");
    this.#check(!isInLine || scheduledAtMs >= line.dueMs, `${jobId} was overtaken while it waited`);
    this.#lines.set(group, { runIds: [...line.runIds, runId], dueMs: Math.max(line.dueMs, scheduledAtMs) });
  }

  #checkTiming({ payload, jobId, runId, scheduledAtMs, dueAtMs, startedAtMs }: Context): void {
    if (this.disturbed.has(jobId)) return;
    const isLate = payload.expires && jobId.startsWith("job") && startedAtMs > scheduledAtMs + expireAfterMs;
    this.#check(!isLate, `${jobId} started after its deadline`);

    const last = this.#throttledAtMs.get(jobId);
    if (!jobId.startsWith("throttled") || last?.runId === runId) return;
    this.#check(last === undefined || dueAtMs >= last.atMs + throttleMs, `${jobId} ran too often`);
    this.#throttledAtMs.set(jobId, { runId, atMs: dueAtMs });
  }

  #sleep(delayMs: number, signal: AbortSignal): Promise<void> {
    return new Promise((resolve, reject) => {
      signal.throwIfAborted();
      signal.addEventListener("abort", () => reject(signal.reason));
      this.clock.wakeAfter(delayMs, resolve);
    });
  }

  /** A handler that threw would only be retried. */
  #check(holds: boolean, problem: string): void {
    if (!holds) this.problems.push(problem);
  }
}

async function enqueue({ kron, requested }: World, random: Seeded, number: number): Promise<void> {
  const task = random.pick(["create", "delete", "limited", "batched"]);
  const group = random.pick(["a", "b"]);
  const earlier = [...requested.keys()].filter((id) => id.startsWith("job"));
  const dependsOn = earlier.length > 0 && random.chance(1 / 4) ? [random.pick(earlier)] : [];

  const options = random.pick<JobOptions & { id: string }>([
    { id: `job-${number}`, dependsOn },
    { id: `job-${number}`, dependsOn, after: random.int(0, 2) * 3_000 },
    { id: `merged-${task}-${group}`, unique: "waiting", dependsOn },
    { id: `debounced-${task}-${group}`, debounce: { wait: "5s", max: "12s" } },
    { id: `throttled-${task}-${group}`, throttle: throttleMs },
  ]);
  const plan: Plan = {
    number,
    group,
    durationMs: random.int(0, 2) * 2_000,
    failureCount: random.pick([0, 0, 1, 9]),
    snoozes: random.chance(1 / 5),
    savesCursors: random.chance(1 / 3),
    expires: random.chance(1 / 3),
    dependsOn: options.dependsOn === undefined ? [] : dependsOn,
  };

  await kron.enqueue(task, plan, { ...options, ...(plan.expires && { expireAfter: expireAfterMs }) });
  requested.set(options.id, number);
}

async function interfere({ kron, requested, disturbed }: World, random: Seeded): Promise<void> {
  const id = random.pick([...requested.keys()]);
  const { cancel, retry, pause, resume } = kron.jobs;
  const change = random.pick<(id: string) => Promise<unknown>>([
    cancel,
    (each) => cancel(each, { abort: true }),
    retry,
    pause,
    resume,
  ]);

  disturbed.add(id);
  await change(id).catch((error: { code: string }) => assert.equal(error.code, "KRON_JOB_STATE"));
}

async function checkCombination(seed: number): Promise<void> {
  const [world, random] = [new World(), new Seeded(seed)];
  await world.start();
  await using _ = { [Symbol.asyncDispose]: () => world.kron.shutdown({ drain: 0 }) };

  for (let step = 1; step <= 40; step++) {
    const roll = step === 1 ? 0 : random.int(0, 19);
    if (roll < 11) await enqueue(world, random, step);
    else if (roll < 14) await interfere(world, random);
    else if (roll === 14) await world.kron.shutdown({ drain: 0 }).then(() => world.start());
    else {
      await world.clock.advance(random.int(0, 8_000));
      const { items } = await world.kron.jobs.list({ state: ["waiting", "blocked"] });
      assert.deepEqual(
        items.filter(({ delayedBy }) => delayedBy === undefined),
        [],
      );
    }
  }

  await world.kron.jobs.resume({ all: true });
  for (let step = 0; step < 100 && (await world.kron.jobs.count({ state: unfinished })) > 0; step++)
    await world.clock.advance("10s");
  assert.deepEqual([world.problems, (await world.kron.jobs.list({ state: unfinished })).items], [[], []]);

  for (const { id } of (await world.kron.jobs.list({ state: "completed" })).items) {
    if (!world.disturbed.has(id)) assert.equal(world.handled.get(id), world.requested.get(id), `${id}'s last request`);
  }
}

for (let round = 0; round < roundsOf(40); round++) {
  const seed = seedFromEnvironment() + round;
  test(`every job ends, and every guarantee holds (seed ${seed})`, () => checkCombination(seed));
}

test.afterEach(removeDirectories);
test.run();
