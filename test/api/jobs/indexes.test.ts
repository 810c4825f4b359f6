/**
 * Lists and counts come from indexes, kept counts, and history terms. After every random change, they must agree with a plain
 * scan. A failure prints its `KRON_SEED`. Set `KRON_ROUNDS` for more seeds.
 */

import assert from "node:assert/strict";
import { join } from "node:path";
import { JobMatcher } from "../../../src/api/search/job-filter.ts";
import type { QueryContext } from "../../../src/api/shared/query-context.ts";
import { internalsOf } from "../../../src/app/kron-internals.ts";
import type { InputOf, ResponseOf } from "../../../src/contract/operations.ts";
import { countKeys } from "../../../src/contract/results/job-counts.ts";
import { type JobState, jobStates } from "../../../src/contract/results/job-views.ts";
import { Kind } from "../../../src/core/model/record.ts";
import { fingerprintOf, fingerprintTerm } from "../../../src/core/model/runs/error-fingerprint.ts";
import { Kron } from "../../../src/kron.ts";
import { increment } from "../../../src/primitives/maps.ts";
import { VirtualClock } from "../../../src/testing.ts";
import { freshDirectory } from "../../support/runtimes.ts";
import { Seeded, seedFromEnvironment } from "../../support/seeded.ts";
import { suite } from "../../support/suite.ts";
import { loadDirectory } from "../../upgrade/frozen-files.ts";
import { usedStatesPath } from "../../upgrade/used-state.ts";
import { inListOrder, type PlainJob, scanEveryJob } from "./plain-scan.ts";

const test = suite("indexes and kept counts");

/** No process handles `idle`, and `limited` has a rate limit, so their jobs pile up. `brief` has a short `history.age`. */
const tasks = ["mail", "brief", "idle", "limited"] as const;
const groups = ["acme", "globex", "initech", undefined];
const tenants = ["", "", "blue"];
const timerCount = 12;
const messages = ["Mailbox 17 is full", "Mailbox 18 is full", "Upstream timed out"];

type Filter = Pick<
  InputOf<"job.list">,
  "state" | "task" | "group" | "tenant" | "allTenants" | "timer" | "error" | "text" | "tags"
>;

interface Payload {
  readonly fails?: string;
  readonly recovers?: boolean;
  readonly word?: string;
}

class Lab {
  readonly clock = new VirtualClock("2028-01-01T00:00:00Z");
  readonly #random: Seeded;
  readonly #dataDir: string;
  #kron!: Kron;
  #context!: QueryContext;
  #jobs: readonly PlainJob[] = [];
  #jobCount = 0;

  constructor(random: Seeded, dataDir: string) {
    this.#random = random;
    this.#dataDir = dataDir;
  }

  get hasPruned(): boolean {
    return this.#context.history.prunedRanges.length > 0;
  }

  async start(): Promise<void> {
    const history = { age: "36500d", size: "256KB" };
    const kron = new Kron({
      dataDir: this.#dataDir,
      clock: this.clock,
      history,
      durability: "everysec",
      logger: false,
    });
    const handle = ({ payload, attempt }: { readonly payload: unknown; readonly attempt: number }): void => {
      const { fails, recovers } = payload as Payload;
      if (fails !== undefined && !(recovers && attempt > 1)) throw new Error(fails);
    };
    const retry = { maxAttempts: 2, base: "3m" };
    kron.task("mail", { retry, priority: this.#random.int(0, 2) }, handle);
    kron.task("brief", { retry, history: { age: "10m" } }, handle);
    kron.task("limited", { retry, rate: "1/2m" }, handle);
    await kron.start();
    this.#kron = kron;

    // The plain scan needs what a query gets.
    const { create } = JobMatcher;
    JobMatcher.create = (context, ...rest) => {
      this.#context = context;
      return create(context, ...rest);
    };
    await kron.jobs.count().finally(() => Object.assign(JobMatcher, { create }));
  }

  stop(): Promise<unknown> {
    return this.#kron.shutdown();
  }

  readonly changes = {
    enqueue: () => this.#enqueue(Array.from({ length: this.#random.int(1, 500) }, () => `job-${++this.#jobCount}`)),
    reuseIds: () => this.#enqueue(this.#someIds().filter((id) => id.startsWith("job-"))),
    schedule: () => Promise.all(this.#someTimers().map((id) => this.#schedule(id))),
    changeTimers: async () => {
      const { timers } = this.#kron;
      const action = this.#random.pick(["pause", "resume", "trigger"] as const);
      for (const id of this.#someTimers()) {
        await this.#schedule(id);
        await (timers[action] as (id: string) => Promise<unknown>)(id);
      }
    },
    changeSome: () => {
      const action = this.#random.pick(["cancel", "pause", "resume", "promote", "prioritize", "dismiss"] as const);
      return this.#call("job.change", { action, ids: this.#someIds(), tenant: "" });
    },
    retry: () => this.#call("job.change", { action: "retry", ids: this.#someIds("dead", "cancelled"), tenant: "" }),
    dismiss: () => this.#call("job.change", { action: "dismiss", ids: this.#someIds("dead"), tenant: "" }),
    remove: () => this.#call("job.change", { action: "remove", ids: this.#someIds(), tenant: "" }),
    removeTimerJobs: () =>
      this.#kron.jobs.removeMany({ timer: `timer-${this.#random.int(1, timerCount)}`, state: "completed" }),
    evict: (chance = 0.8) => {
      const { state, logWriter } = this.#context.engine;
      const chosen = [...state.evictable.keys()].filter((at) => state.isEnqueued(at) && this.#random.chance(chance));
      return logWriter.submit([Kind.TIMERS_EVICTED, chosen.map((itemIndex) => state.items.reference(itemIndex))]);
    },
    wait: () => this.clock.advance(this.#random.int(1, 8) * 60_000),
    setClockBack: async () => this.clock.stepWallClock("-2m"),
    checkpoint: () => this.#kron.checkpoint(),
    restart: () => this.stop().then(() => this.start()),
    // The snapshot's counts only apply to rows whose jobs have all left memory.
    evictAndRestart: async (): Promise<void> => {
      await this.changes.evict(1);
      await this.changes.restart();
    },
    defineTask: async () => void this.#context.engine.taskDefaults.set("idle", { priority: this.#random.int(0, 3) }),
  };

  /** Fills several levels of zones, with batches that overlap in every order that a list can have. */
  async addBacklog(): Promise<void> {
    const random = this.#random;
    for (let left = 12; left > 0; left--) {
      const options = {
        task: random.pick(["idle", "idle", "limited"]),
        ...(random.chance(0.4) && { after: random.int(1, 900) * 1_000 }),
        ...(random.chance(0.4) && { priority: random.int(0, 3) }),
      };
      const jobs = Array.from({ length: random.int(600, 1_000) }, () => ({
        ...options,
        id: `job-${++this.#jobCount}`,
      }));
      await this.#call("job.enqueue", { jobs, tenant: random.pick(tenants) || undefined });
      await this.changes.schedule();
    }
  }

  /** Compares a few random queries with the plain scan. */
  async check(): Promise<void> {
    await this.clock.settle();
    const { history } = this.#context;
    const { droppedThrough } = history;
    this.#jobs = await scanEveryJob(this.#context);

    await this.#compare().catch(async (error) => {
      // Pruning runs in real time, so it may have taken some jobs since the scan.
      const hasChanged = (await scanEveryJob(this.#context)).length !== this.#jobs.length;
      if (!hasChanged && history.droppedThrough === droppedThrough) throw error;
      await this.check();
    });
  }

  async #compare(): Promise<void> {
    const everything = { allTenants: true };
    for (const state of jobStates) await this.#checkCount({ ...everything, state: [state] }, "task");
    const queues = await this.#call("queue.list", {});
    const deadCount = this.#jobs.filter(({ state, task }) => state === "dead" && task !== undefined).length;
    assert.equal(
      queues.reduce((sum, { dead }) => sum + dead, 0),
      deadCount,
    );

    await this.#checkPages({ ...everything, state: ["waiting"] });
    for (let left = 4; left > 0; left--) {
      const filter = this.#filter();
      await this.#checkCount(filter, this.#random.pick([undefined, ...countKeys]));
      await this.#checkPages(filter);
    }
  }

  async #checkCount(filter: Filter, by: InputOf<"job.count">["by"]): Promise<void> {
    const matches = this.#jobs.filter((job) => isMatch(job, filter));
    const expected = new Map<string, number>();
    for (const job of by === undefined ? [] : matches) {
      const key = by === "error" ? job.error && fingerprintTerm(fingerprintOf(job.error)) : job[by ?? "task"];
      increment(expected, `${job.tenant} ${key ?? null}`);
    }

    const { count, items = [] } = await this.#call("job.count", { ...filter, by });
    const actual = new Map(items.map(({ tenant = null, key, query, count }) => [`${tenant} ${query ?? key}`, count]));
    assert.deepEqual({ filter, by, count, items: actual }, { filter, by, count: matches.length, items: expected });
  }

  /** Checks a page at a random offset, and the one after it. */
  async #checkPages(filter: Filter): Promise<void> {
    const order = this.#random.pick(["newest", "newest", "oldest"] as const);
    const matches = this.#jobs.filter((job) => isMatch(job, filter));
    const ids = inListOrder(matches, filter.state ?? jobStates, order === "oldest").map(({ name }) => name);
    const offset = this.#random.chance(0.3) ? 0 : this.#random.int(0, ids.length);

    const limit = this.#random.int(1, 15);
    const first = await this.#call("job.list", { ...filter, order, limit, offset });
    const { cursor } = first;
    const second = cursor === undefined ? undefined : await this.#call("job.list", { ...filter, order, limit, cursor });

    const found = [...first.items, ...(second?.items ?? [])].map(({ id }) => id);
    const query = { filter, order, offset, limit };
    assert.deepEqual({ query, ids: found }, { query, ids: ids.slice(offset, offset + 2 * limit) });
  }

  #filter(): Filter {
    const random = this.#random;
    const state = random.pick([["waiting"], ["scheduled"], ["completed"], [random.pick(jobStates)], [], []] as const);
    const states = [...new Set<JobState>([...state, ...(random.chance(0.2) ? [random.pick(jobStates)] : [])])];
    const knownGroups = this.#jobs.flatMap(({ group }) => group ?? []);
    return {
      ...(random.chance(0.5) ? { allTenants: true } : { tenant: random.pick(tenants) }),
      ...(states.length > 0 && { state: states }),
      ...(random.chance(0.3) && { task: random.pick(tasks) }),
      ...(random.chance(0.25) && { group: random.pick([...new Set(knownGroups), "nobody"]) }),
      ...(random.chance(0.15) && { tags: [`order:${random.int(0, 300)}`] }),
      ...(random.chance(0.1) && { timer: "" }),
      ...(random.chance(0.15) && { error: random.pick(["mailbox", "e"]) }),
      ...(random.chance(0.1) && { text: ["needle"] }),
    };
  }

  #enqueue(ids: readonly string[]): Promise<unknown> {
    const random = this.#random;
    // Some batches are uniform, which is when the index can skip the most.
    const isUniform = random.chance(0.5);
    const optionsOf = () => ({
      task: random.pick(tasks),
      ...(random.chance(0.3) && { after: random.int(1, 1_200) * 1_000 }),
      ...(random.chance(0.3) && { priority: random.int(0, 20) }),
    });
    const shared = { ...optionsOf(), ...(random.chance(0.5) && { task: "idle" }) };

    const jobs = ids.map((id) => {
      const group = random.pick(groups);
      return {
        ...(isUniform ? shared : optionsOf()),
        id,
        unique: "unfinished",
        tags: [`order:${random.int(0, 300)}`],
        payload: this.#payload(),
        ...(group && { group }),
      };
    });
    const tenant = random.pick(tenants) || undefined;
    const enqueuing = jobs.length === 0 ? Promise.resolve() : this.#call("job.enqueue", { jobs, tenant });
    // A reused ID may belong to another task.
    return enqueuing.catch((error) => assert.equal(error.code, "KRON_ID_TAKEN"));
  }

  #someTimers(): string[] {
    return [...new Set(Array.from({ length: 4 }, () => `timer-${this.#random.int(1, timerCount)}`))];
  }

  #schedule(id: string): Promise<unknown> {
    const random = this.#random;
    const overlap = random.pick(["skip", "allow"] as const);
    return this.#kron.schedule(id, { every: "4m", task: random.pick(tasks), overlap, payload: this.#payload() });
  }

  #payload(): Payload & { readonly padding: string } {
    const random = this.#random;
    return {
      ...(random.chance(0.3) && { fails: random.pick(messages), recovers: random.chance(0.5) }),
      ...(random.chance(0.02) && { word: "a NEEDLE" }),
      padding: Array.from({ length: 200 }, () => random.int(0, 2 ** 30).toString(16)).join(""),
    };
  }

  #someIds(...states: readonly JobState[]): string[] {
    const jobs = this.#jobs.filter(
      ({ tenant, state }) => tenant === null && (states.length === 0 || states.includes(state)),
    );
    if (jobs.length === 0) return ["job-0"];
    return [...new Set(Array.from({ length: this.#random.pick([1, 1, 40]) }, () => this.#random.pick(jobs).name))];
  }

  #call<Name extends "job.change" | "job.count" | "job.enqueue" | "job.list" | "queue.list">(
    name: Name,
    input: InputOf<Name>,
  ) {
    return internalsOf(this.#kron).execute(name, input, null) as Promise<ResponseOf<Name>>;
  }
}

function isMatch(job: PlainJob, { state, task, group, tenant, tags, timer, error, text }: Filter): boolean {
  const [errorName, message, , code, details] = job.error ?? [];
  const errorText = job.error === undefined ? "" : `${errorName}: ${message} ${code ?? ""} ${details ?? ""}`;
  return (
    (state?.includes(job.state) ?? true) &&
    (task === undefined || job.task === task) &&
    (group === undefined || job.group === group) &&
    (tenant === undefined || (job.tenant ?? "") === tenant) &&
    (tags ?? []).every((tag) => job.tags.includes(tag)) &&
    (timer === undefined || !job.isRecurring) &&
    (error === undefined || errorText.toLowerCase().includes(error)) &&
    (text === undefined || (job.payload as Payload | undefined)?.word !== undefined)
  );
}

interface Start {
  /** Opens the data that this format wrote. */
  readonly format?: number;
  readonly hasBacklog?: boolean;
}

/** Resolves to whether the history was pruned. */
async function runSequence(seed: number, stepCount: number, { format, hasBacklog }: Start = {}): Promise<boolean> {
  const random = new Seeded(seed);
  const dataDir = freshDirectory();
  if (format !== undefined) loadDirectory(join(usedStatesPath, `format-${format}`, "directory"), dataDir);

  const lab = new Lab(random, dataDir);
  const names = [...Object.keys(lab.changes), "enqueue", "enqueue", "evict", "evict", "evictAndRestart", "wait"];
  const steps: string[] = [];
  await lab.start();
  try {
    if (hasBacklog) await lab.addBacklog();
    await lab.check();
    while (steps.length < stepCount) {
      const name = random.pick(names) as keyof Lab["changes"];
      steps.push(name);
      await lab.changes[name]();
      await lab.check();
    }
    return lab.hasPruned;
  } catch (cause) {
    throw new Error(`KRON_SEED=${seed}, after ${steps.join(", ")}: ${(cause as Error).stack}`, { cause });
  } finally {
    await lab.stop();
  }
}

test("lists and counts agree with a plain scan", async () => {
  await runSequence(seedFromEnvironment(), 15);
});

test("they agree as timers' occurrences come due behind their waiting runs", async () => {
  const lab = new Lab(new Seeded(seedFromEnvironment()), freshDirectory());
  await lab.start();
  try {
    for (let left = 6; left > 0; left--) await lab.changes.schedule();
    for (let left = 12; left > 0; left--) {
      await lab.clock.advance("1m");
      await lab.check();
    }
  } finally {
    await lab.stop();
  }
});

test.slow("they agree through a long sequence that prunes the history", async () => {
  const roundCount = Number(process.env.KRON_ROUNDS ?? 1);
  let hasPruned = false;
  // Some seeds write too little history, so those get more rounds.
  for (let round = 0; round < roundCount || (!hasPruned && round < 4); round++)
    if (await runSequence(seedFromEnvironment() + 100 * round, 60)) hasPruned = true;
  assert.ok(hasPruned);
});

test.slow("they agree on a backlog that fills several levels of zones", async () => {
  await runSequence(seedFromEnvironment() + 1, 25, { hasBacklog: true });
});

for (const format of [3, 5, 7]) {
  test.slow(`they agree on data that format ${format} wrote`, async () => {
    await runSequence(seedFromEnvironment() + format, 15, { format });
  });
}

test.run();
