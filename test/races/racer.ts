/**
 * The racing workload, which each app in a fault campaign runs alongside its own. `check-races.ts` verifies what it
 * records.
 */

import { setTimeout as sleep } from "node:timers/promises";
import { SnoozeError } from "../../src/core/model/items/retry.ts";
import type { Kron, RunContext, TenantKron } from "../../src/index.ts";
import type { Seeded } from "../support/seeded.ts";
import {
  type JobKind,
  type Ledger,
  limits,
  monotonicMs,
  type Operation,
  type Outcome,
  type QueueName,
  type Request,
  type Script,
} from "./ledger.ts";

const queues = {
  global: { globalConcurrency: limits.globalConcurrency },
  grouped: { groupConcurrency: 1 },
  ordered: { ordered: true },
  rated: { rate: `${limits.rate}/${limits.rateWindowMs / 1_000}s` },
  paced: { groupRate: `${limits.groupRate}/${limits.rateWindowMs / 1_000}s` },
  pausable: {},
  local: { concurrency: limits.concurrency },
  unlimited: {},
  idle: {},
} as const satisfies Record<QueueName, object>;
const contestedQueues = ["global", "grouped", "pausable", "local", "unlimited"] as const;
const activeQueues = [...contestedQueues, "ordered", "rated", "paced"] as const;
/** Each holds a job up for a different reason, and in `unlimited`, only its own retries do. */
const expiringQueues = ["ordered", "global", "rated", "pausable", "local", "unlimited"] as const;
const edits = ["update", "move", "promote", "pause", "resume", "resume"] as const;
const maxCallsInFlight = 40;
const maxPauseMs = 120;
/** How often the apps move on to new shared IDs. */
const slotMs = 1_000;
/** Further ahead than any clock fault. */
const futureMs = 7 * 86_400_000;
/** A drain gives up after this long without progress, and leaves the checker to name the stuck jobs. */
const maxStallMs = 40_000;

/** Makes random calls on the same jobs as the other apps, without waiting for the replies. */
export class Racer {
  readonly #kron: Kron;
  /** A tenant keeps these jobs apart from the campaign's others. */
  readonly #tenant: TenantKron;
  readonly #ledger: Ledger;
  readonly #random: Seeded;
  readonly #inFlight = new Set<Promise<void>>();
  #isRacing = false;
  #nameCount = 0;

  /** Defines the queues and tasks. */
  constructor(kron: Kron, ledger: Ledger, random: Seeded) {
    this.#kron = kron;
    this.#tenant = kron.tenant("races");
    this.#ledger = ledger;
    this.#random = random;

    const retry = {
      maxAttempts: limits.maxAttempts,
      maxInterruptions: 1_000,
      base: limits.retryMs,
      backoff: "fixed",
    } as const;
    for (const queue of Object.keys(queues) as QueueName[]) {
      kron.queue(queue, queues[queue]);
      kron.task(queue, { queue, retry }, (context) => this.#handle(queue, context));
    }
  }

  /** Makes calls until `stop` or a shutdown. */
  async race(): Promise<void> {
    if (this.#isRacing) return;
    this.#isRacing = true;

    while (this.#isRacing && this.#kron.state === "running") {
      if (this.#inFlight.size < maxCallsInFlight) this.#act();
      await sleep(this.#random.int(0, maxPauseMs));
    }
  }

  /** Resolves once every call has settled. */
  async stop(): Promise<void> {
    this.#isRacing = false;
    await Promise.all(this.#inFlight);
  }

  /** Lets every job finish, and records the final state. Call it on one app, after all have stopped. */
  async drain(): Promise<void> {
    this.#ledger.record({ kind: "draining" });
    const requests = this.#ledger.read().flatMap((line) => (line.kind === "call" ? line.requests : []));
    const paused = requests.filter(({ operation, id }) => operation === "pause" && !id.startsWith("future:"));

    await this.#kron.queue("rated").update({ rate: "1000/1s" });
    await this.#kron.queue("paced").update({ groupRate: "1000/1s" });
    this.#changeQueue("resume");
    this.#changeGroup("resume");
    for (const id of new Set(paused.map(({ id }) => id))) this.#change("resume", id);
    await this.stop();
    await this.#waitUntilIdle();

    const enqueues = requests.filter(({ operation }) => operation === "enqueue");
    const ids = [...new Set(enqueues.map(({ id }) => id))];
    while (ids.length > 0) await Promise.all(ids.splice(0, 10).map((id) => this.#recordFinal(id)));
    for (const counts of await this.#counts()) this.#ledger.record({ kind: "counts", ...counts });
    await this.stop();
  }

  async #waitUntilIdle(): Promise<void> {
    let fewest = Number.POSITIVE_INFINITY;
    for (let progressAtMs = monotonicMs(); fewest > 0 && monotonicMs() - progressAtMs < maxStallMs; await sleep(200)) {
      const left = (await this.#counts()).reduce((sum, { unfinished }) => sum + unfinished, 0);
      if (left < fewest) [fewest, progressAtMs] = [left, monotonicMs()];
    }
  }

  #counts() {
    return Promise.all(
      activeQueues.map(async (queue) => {
        const { blocked, scheduled, waiting, running, retrying, dead } = await this.#tenant.queue(queue).counts();
        return { queue, dead, unfinished: blocked + scheduled + waiting + running + retrying };
      }),
    );
  }

  async #recordFinal(id: string): Promise<void> {
    if (id.startsWith("future:")) this.#change("status", id);
    const status = await this.#tenant.jobs.get(id);
    if (status === undefined) return;

    const entries = await this.#tenant.jobs.history(id, { limit: 1_000 });
    const history = entries.map(({ runId, outcome, result, scheduledAtMs, finishedAtMs }) => ({
      runId,
      outcome,
      result,
      ageMs: finishedAtMs - scheduledAtMs,
    }));
    this.#ledger.record({ kind: "final", id, queue: String(status.task), state: status.state, history });
  }

  async #handle(queue: QueueName, context: RunContext): Promise<number> {
    const { timerId: id, runId, group, fencingToken: token, idempotencyKey: key } = context;
    const { version, workMs, failureCount, snoozeCount } = context.payload as Script;
    const cursor = context.cursor as number | undefined;
    const lagMs = Math.max(0, Date.now() - context.startedAt.getTime());
    const ageMs = context.startedAt.getTime() - context.scheduledAt.getTime();
    this.#ledger.record({ kind: "start", id, queue, group, runId, token, key, version, cursor, lagMs, ageMs });
    if (id.startsWith("dependent:")) await this.#readDependencies(context);
    if (workMs > 0) await sleep(workMs);

    let outcome: Outcome = context.attempt <= failureCount ? "failed" : "succeeded";
    if (context.snoozeCount < snoozeCount) outcome = "snoozed";
    // A new cursor resets the count of failures, so a job that always saved one would never die.
    if (outcome !== "succeeded" && context.attempt < limits.maxAttempts) await this.#saveCursor(context);
    this.#ledger.record({ kind: "end", token, outcome });

    if (outcome === "snoozed") throw new SnoozeError(limits.snoozeMs);
    if (outcome === "failed") throw new Error("Scripted failure");
    return token;
  }

  async #saveCursor({ fencingToken: token, saveCursor, signal }: RunContext): Promise<void> {
    try {
      await saveCursor(token);
      this.#ledger.record({ kind: "saved", token });
    } catch (error) {
      // After any other error, such as a lost lease, the script still decides the outcome.
      if (!signal.aborted) return;
      this.#ledger.record({ kind: "end", token, outcome: "interrupted" });
      throw error;
    }
  }

  async #readDependencies({ jobId: id, dependencies }: RunContext): Promise<void> {
    const results = (await dependencies()).map(({ result }) => result ?? null);
    this.#ledger.record({ kind: "dependencies", id, results });
  }

  #act(): void {
    const random = this.#random;
    const common = [
      () => this.#enqueue(`plain:${this.#nextName()}`, random.pick(activeQueues), this.#randomDelayMs()),
      () => this.#enqueue(`expiring:${this.#nextName()}`, random.pick(expiringQueues), this.#randomDelayMs()),
      () => this.#contest("deduplicated", [...edits, "enqueue", "enqueue", "enqueue", "retry"]),
      () =>
        this.#contest("contested", [...edits, "enqueue", "enqueue", "enqueue", "cancel", "cancel", "retry", "retry"]),
      () => this.#contest("unique", ["enqueue"]),
      () => this.#contest("exclusive", ["enqueue"]),
      () => this.#contest("future", ["enqueue", "enqueue", "update", "cancel", "pause", "resume", "status"]),
    ];
    const rare = [
      () => this.#enqueueBatch(random.pick(["local", "local", ...activeQueues])),
      () => this.#enqueueBatch("ordered"),
      () => this.#enqueuePipeline(),
      () => this.#withdraw(`withdrawn:${this.#nextName()}`),
      () => this.#changeQueue(random.pick(["pause", "resume"])),
      () => this.#changeGroup(random.pick(["pause", "resume"])),
      () => this.#call([{ operation: "counts", id: "global" }], () => this.#tenant.queue("global").counts()),
    ];
    random.pick(random.chance(0.1) ? rare : common)();
  }

  /**
   * Makes one or two calls on a job that the other apps are calling too, because they all derive its ID from the clock.
   */
  #contest(kind: JobKind, operations: readonly Operation[]): void {
    const random = this.#random;
    const slot = Math.floor(monotonicMs() / slotMs) - random.int(0, 1);
    const id = `${kind}:${slot}`;
    const queue = contestedQueues[slot % contestedQueues.length] as QueueName;
    const group = queue === "grouped" ? `group-${1 + (slot % 3)}` : undefined;

    for (let left = random.pick([1, 1, 1, 2]); left > 0; left -= 1) {
      const operation = random.pick(operations);
      if (operation !== "enqueue") this.#change(operation, id, group);
      else if (kind === "future") this.#enqueue(id, "idle", futureMs);
      else this.#enqueue(id, queue, kind === "unique" || kind === "exclusive" ? 0 : this.#randomDelayMs(), group);
    }
  }

  #withdraw(id: string): void {
    this.#enqueue(id, "unlimited", 3_000);
    this.#change("cancel", id);
  }

  #enqueue(id: string, queue: QueueName, delayMs: number, group?: string): void {
    const script = this.#randomScript(queue);
    const options = {
      id,
      ...(queue !== "ordered" && { priority: this.#random.int(0, 2) }),
      ...(delayMs > 0 && { after: delayMs }),
      ...(["grouped", "ordered", "paced"].includes(queue) && { group: group ?? this.#randomGroup() }),
      ...(id.startsWith("expiring:") && { expireAfter: limits.expireAfterMs }),
      ...(id.startsWith("unique:") && { unique: "waiting" as const }),
      ...(id.startsWith("exclusive:") && { unique: "unfinished" as const }),
    };
    this.#call([{ operation: "enqueue", id, script, delayMs }], () => this.#tenant.enqueue(queue, script, options));
  }

  #enqueueBatch(task: QueueName): void {
    // Enough short jobs to be prefetched.
    const length = task === "local" ? 30 : 5;
    const jobs = Array.from({ length }, () => ({
      task,
      id: `plain:${this.#nextName()}`,
      payload: this.#randomScript(task),
      ...(task === "ordered" && { group: this.#randomGroup() }),
    }));
    const requests = jobs.map(({ id, payload }): Request => ({ operation: "enqueue", id, script: payload }));
    this.#call(requests, async () => (await this.#tenant.enqueueMany(jobs))[0]);
  }

  /** Enqueues two plain jobs and three more, each of which depends on some of the earlier ones. */
  #enqueuePipeline(): void {
    const random = this.#random;
    const requests: Request[] = [];
    for (const kind of ["plain", "plain", "dependent", "dependent", "dependent"]) {
      const jobs = requests.filter(() => random.chance(0.7)).map(({ id }) => id);
      requests.push({
        operation: "enqueue",
        id: `${kind}:${this.#nextName()}`,
        script: this.#randomScript("unlimited"),
        ...(kind === "dependent" && { dependsOn: { jobs, on: random.pick(["completed", "finished"] as const) } }),
      });
    }

    const jobs = requests.map(({ id, script, dependsOn }) => ({ task: "unlimited", id, payload: script, dependsOn }));
    this.#call(requests, async () => (await this.#tenant.enqueueMany(jobs))[0]);
  }

  #change(operation: Exclude<Operation, "enqueue">, id: string, group?: string): void {
    const [tenant, random] = [this.#tenant, this.#random];
    const script = this.#randomScript("global");
    this.#call([{ operation, id, ...(operation === "update" && { script }) }], () => {
      if (operation === "update") return tenant.jobs.update(id, { payload: script, group });
      if (operation === "move")
        return tenant.jobs.update(id, { after: random.int(1, 600), priority: random.int(0, 2) });
      if (operation === "cancel") return tenant.jobs.cancel(id, { abort: random.chance(0.3) });
      return operation === "status" ? tenant.jobs.get(id) : tenant.jobs[operation](id);
    });
  }

  #changeQueue(method: "pause" | "resume"): void {
    this.#call([{ operation: `${method}-queue`, id: "pausable" }], () => this.#kron.queue("pausable")[method]());
  }

  #changeGroup(method: "pause" | "resume"): void {
    const group = "group-1";
    this.#call([{ operation: `${method}-group`, id: group }], () => this.#kron.queue("grouped")[method]({ group }));
  }

  #call(requests: readonly Request[], send: () => Promise<unknown>): void {
    const callId = this.#nextName();
    this.#ledger.record({ kind: "call", callId, requests });

    const call = send()
      .then(Object, (error) => ({ code: error.code ?? String(error) }))
      .then(({ code, isDuplicate, changed, state, payload, running }) => {
        this.#inFlight.delete(call);
        this.#ledger.record({
          kind: "reply",
          callId,
          reply: { code, isDuplicate, changed, state, version: payload?.version, running },
        });
      });
    this.#inFlight.add(call);
  }

  #randomScript(queue: QueueName): Script {
    const random = this.#random;
    const isLong = queue === "unlimited" && random.chance(0.1);
    return {
      version: this.#nextName(),
      workMs: isLong ? 2_500 : random.int(0, queue === "local" ? 2 : 250),
      failureCount: random.chance(0.7) ? 0 : random.pick([1, 1, 2, 10_000]),
      snoozeCount: random.chance(0.15) ? 1 : 0,
    };
  }

  #randomGroup(): string {
    return `group-${this.#random.int(1, 3)}`;
  }

  #randomDelayMs(): number {
    return this.#random.chance(0.5) ? 0 : this.#random.int(1, 800);
  }

  #nextName(): string {
    this.#nameCount += 1;
    return `${process.pid}-${this.#nameCount}`;
  }
}
