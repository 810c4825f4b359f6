/**
 * The reports of the replicas of one store, and the comparison with the final history: no acknowledged change is missing, no attempt began
 * twice in any of the processes, and each job became one run. Changes of the time that a database has lost may be missing, but keys and
 * tokens are checked all the same.
 */

import type { RunOutcome, TimerState } from "../../src/index.ts";
import { unreachable } from "../../src/primitives/assert.ts";

/** What a timer is after a change: its state, or the mark of its new definition. */
export type Change = "active" | "paused" | "cancelled" | { readonly mark: string };

/**
 * `undone`: the transaction of a job was rolled back. `unchanged`: the timer has ended, or is as asked already, for example by the same call
 * before its connection was lost.
 */
type Fate = "asked" | "made" | "unchanged" | "refused" | "undone";

/** A job that was handed over, with its timer once that is known, or a change of a timer. */
export type Asked =
  | { readonly kind: "job"; readonly mark: string; readonly fate: Fate; readonly timer?: string }
  | { readonly kind: "change"; readonly id: string; readonly what: Change; readonly fate: Fate };

/** One line of a replica. */
export type ReplicaFact =
  | Asked
  /** A function was called. `mark`: that of the job, if it is one. */
  | {
      readonly kind: "began";
      readonly run: string;
      readonly attempt: number;
      readonly token: number;
      readonly mark: string | undefined;
    }
  /** A job is about to be handed over. */
  | { readonly kind: "ordered"; readonly mark: string; readonly atMs: number }
  /** The numbers of an attempt. `order` is the mark of its job or trigger, if it has one. */
  | {
      readonly kind: "numbered";
      readonly key: string;
      readonly runId: string;
      readonly token: number;
      readonly order: string | undefined;
      readonly atMs: number;
    }
  /** The application was told that changes are lost, or may be. */
  | { readonly kind: "warned" }
  /** A function has returned in the process `by`. */
  | { readonly kind: "finished"; readonly by: string; readonly run: string; readonly attempt: number }
  /** `finished` gave the result of a job: the token of the attempt that ended it. */
  | { readonly kind: "heard"; readonly mark: string; readonly token: unknown }
  /** `finished` did not know an acknowledged job. */
  | { readonly kind: "vanished"; readonly mark: string }
  /** A timer as it is in the end. */
  | { readonly kind: "timer"; readonly id: string; readonly state: TimerState; readonly mark: string | undefined }
  /** A line of the history in the end. */
  | {
      readonly kind: "row";
      readonly timer: string;
      readonly run: string | undefined;
      readonly outcome: RunOutcome;
      readonly token: unknown;
      readonly firstMs: number;
      readonly lastMs: number;
      /** When its first attempt began. */
      readonly startedMs?: number | undefined;
    }
  | { readonly kind: "trouble"; readonly message: string };

type Began = Extract<ReplicaFact, { kind: "began" }>;
type Numbered = Extract<ReplicaFact, { kind: "numbered" }>;
type Row = Extract<ReplicaFact, { kind: "row" }>;

interface Known {
  /** `there`: active or paused. */
  readonly state: "absent" | "active" | "paused" | "there" | "cancelled";
  readonly mark: string | undefined;
}

const tickMs = 1_000;
/** Runs of the task `once` that may begin in a second. None has a second attempt. */
export const onceRate = 10;

/** The facts of one store, in the order in which they came. */
export class ReplicaBook {
  readonly problems: string[] = [];
  /** Functions that were called. */
  begun = 0;
  /** Acknowledged jobs and changes. */
  made = 0;
  /** Warnings about lost changes. */
  warned = 0;
  /** Whether the database may lose what happens now. */
  isDoubtful = false;
  /** Marks of jobs, and ids of timers, that were asked for or changed in such a time. */
  readonly #doubted = new Set<string>();
  readonly #orderedAtMs = new Map<string, number>();
  readonly #numbered: Numbered[] = [];
  readonly #attempts = new Map<string, number>();
  /** The process in which each attempt has returned. */
  readonly #finished = new Map<string, string>();
  readonly #excused = new Set<string>();
  readonly #jobs = new Map<
    string,
    { fate: Fate; begun: number; hasBegun?: true; timer?: string | undefined; run?: string; heard?: unknown }
  >();
  /** What a timer is, and what it may be while a change has no answer. */
  readonly #timers = new Map<string, { readonly sure: Known; readonly perhaps?: Known }>();
  readonly #shown = new Set<string>();
  readonly #rows = new Map<string, Row>();
  readonly #ticks = new Map<string, Row[]>();

  take(fact: ReplicaFact): void {
    if ("fate" in fact && fact.fate === "made") this.made += 1;
    if (this.isDoubtful && "fate" in fact) this.#doubted.add(fact.kind === "job" ? fact.mark : fact.id);
    switch (fact.kind) {
      case "ordered":
        this.#orderedAtMs.set(fact.mark, fact.atMs);
        break;
      case "numbered":
        this.#numbered.push(fact);
        break;
      case "warned":
        this.warned += 1;
        break;
      case "job":
        Object.assign(this.#job(fact.mark), { fate: fact.fate, timer: fact.timer });
        break;
      case "change":
        this.#change(fact);
        break;
      case "began":
        this.#began(fact);
        break;
      case "finished":
        this.#finished.set(`${fact.run}#${fact.attempt}`, fact.by);
        break;
      case "vanished":
        if (!this.#doubted.has(fact.mark)) this.problems.push(`Job ${fact.mark} was made, and is not known any more`);
        break;
      case "heard":
        if (!this.isDoubtful) this.#job(fact.mark).heard = fact.token;
        break;
      case "timer":
        this.#compare(fact);
        break;
      case "row":
        if (fact.run !== undefined) this.#rows.set(fact.run, fact);
        if (fact.timer.endsWith("/tick")) this.#ticks.set(fact.timer, [...(this.#ticks.get(fact.timer) ?? []), fact]);
        break;
      case "trouble":
        this.problems.push(fact.message);
        break;
      default:
        unreachable(fact);
    }
  }

  /** The process is killed, frozen or cut off, so from now on work that it has finished may be done again. */
  excuse(name: string): void {
    this.#excused.add(name);
  }

  /** The timers of the jobs that are certainly in the log by now. */
  get timersOfJobs(): readonly string[] {
    const sure = [...this.#jobs].filter(([mark, { begun }]) => begun > 0 && !this.#doubted.has(mark));
    return sure.flatMap(([, { timer }]) => timer || []);
  }

  /** The history is complete: all must agree with it. */
  finish(): void {
    this.#checkNumbers();
    const starts: number[] = [];
    const rowOfTimer = new Map([...this.#rows.values()].map((row) => [row.timer, row]));
    for (const [mark, { fate, timer = "", run, heard, begun, hasBegun }] of this.#jobs) {
      // The process may have ended just before it called the function. Then only the timer says which run is that of the job.
      const row = run === undefined ? rowOfTimer.get(timer) : this.#rows.get(run);
      const isOnce = mark.startsWith("once ");
      if (isOnce && begun > 1) this.problems.push(`Job ${mark} began ${begun} times, with retry: false`);
      if (isOnce && row?.startedMs !== undefined) starts.push(row.startedMs);
      if (fate === "undone" && hasBegun) this.problems.push(`Job ${mark} ran, and was rolled back`);
      if ((isOnce && row?.outcome === "DEAD") || this.#doubted.has(mark)) continue;
      if (fate === "made" && (!hasBegun || row?.outcome !== "SUCCEEDED")) {
        this.problems.push(`Job ${mark} was acknowledged, and ${hasBegun ? `is ${row?.outcome}` : "never began"}`);
      }
      if (heard !== undefined && heard !== row?.token) {
        this.problems.push(`Job ${mark} had ended in attempt ${heard}, and the history has ${row?.token}`);
      }
    }
    starts.sort((one, other) => one - other);
    for (const [at, startedMs] of starts.entries()) {
      const next = starts[at + onceRate];
      if (next !== undefined && next < startedMs + 1_000) {
        this.problems.push(`More than ${onceRate} runs began in the second from ${startedMs}`);
      }
    }
    for (const [attempt, token] of this.#attempts) {
      const [run = ""] = attempt.split("#");
      if (!this.#rows.has(run)) this.problems.push(`Run ${run} began (${token}), and has no outcome`);
    }
    for (const [id, { sure, perhaps = sure }] of this.#timers) {
      const isThere = [sure, perhaps].every(({ state }) => state !== "absent" && state !== "cancelled");
      if (isThere && !this.#shown.has(id) && !this.#doubted.has(id))
        this.problems.push(`Timer ${id} was acknowledged, and is not there`);
    }
    for (const [timer, rows] of this.#ticks) {
      rows.sort((one, other) => one.firstMs - other.firstMs);
      for (const [at, { firstMs }] of rows.entries()) {
        const last = rows[at - 1]?.lastMs;
        if (last !== undefined && firstMs !== last + tickMs) {
          this.problems.push(`${timer}: ${firstMs} follows ${last} in the history`);
        }
      }
    }
  }

  /** No key, id of a run or token is used for other work, and a job gets a greater token than all attempts before it was handed over. */
  #checkNumbers(): void {
    const users = new Map<string, string>();
    const use = (number: string, user: string): void => {
      const before = users.get(number) ?? user;
      if (before !== user) this.problems.push(`${number} was used for ${before}, and for ${user}`);
      users.set(number, user);
    };
    /** Each fact that raised the greatest token. */
    const greatest: Numbered[] = [];
    for (const fact of this.#numbered.sort((one, other) => one.atMs - other.atMs)) {
      const { key, runId, token, order, atMs } = fact;
      use(`Token ${token}`, `${key} at ${atMs}`);
      use(`Run ${runId}`, key);
      if (order !== undefined) use(`Key ${key}`, order);
      const orderedAtMs = this.#orderedAtMs.get(order ?? "") ?? 0;
      const before = greatest.findLast((one) => one.atMs < orderedAtMs);
      if (before !== undefined && token <= before.token)
        this.problems.push(`Job ${order} got the token ${token} after ${before.token}`);
      if (token > (greatest.at(-1)?.token ?? 0)) greatest.push(fact);
    }
  }

  #change({ id, what, fate }: Extract<Asked, { kind: "change" }>): void {
    const { sure, perhaps = sure } = this.#timers.get(id) ?? { sure: { state: "absent", mark: undefined } };
    if (fate === "asked") this.#timers.set(id, { sure, perhaps: after(sure, what) });
    else {
      const isSo = fate === "made" || (fate === "unchanged" && sure.state !== "cancelled");
      this.#timers.set(id, { sure: isSo ? perhaps : sure });
    }
  }

  #compare({ id, state, mark }: Extract<ReplicaFact, { kind: "timer" }>): void {
    const known = this.#timers.get(id);
    // Timers that all replicas have are in no book.
    if (known === undefined || this.#doubted.has(id)) return;
    this.#shown.add(id);
    const { sure, perhaps = sure } = known;
    // Other states say that a run is under way, or that the timer has ended.
    const now = { scheduled: "active", orphaned: "active", paused: "paused", cancelled: "cancelled" }[state as string];
    const fits = (known: Known["state"]): boolean =>
      now === undefined || known === now || (known === "there" && now !== "cancelled");
    if ([sure, perhaps].some((one) => one.mark === mark && fits(one.state))) return;
    const expected = perhaps === sure ? [sure] : [sure, perhaps];
    const texts = expected.map((one) => `${one.state} as ${one.mark}`);
    this.problems.push(`Timer ${id} is ${state} as ${mark}, and was ${texts.join(" or ")}`);
  }

  #began({ run, attempt, token, mark }: Began): void {
    this.begun += 1;
    if (mark !== undefined) this.#job(mark).hasBegun = true;
    if (this.isDoubtful) return;
    const key = `${run}#${attempt}`;
    const before = this.#attempts.get(key);
    if (before !== undefined) this.problems.push(`Attempt ${key} began twice, as ${before} and ${token}`);
    this.#attempts.set(key, token);
    const by = this.#finished.get(`${run}#${attempt - 1}`);
    if (by !== undefined && !this.#excused.has(by))
      this.problems.push(`Run ${run} was finished by ${by}, and began again`);
    if (mark === undefined) return;
    const job = this.#job(mark);
    job.begun += 1;
    if (job.run !== undefined && job.run !== run)
      this.problems.push(`Job ${mark} became the runs ${job.run} and ${run}`);
    job.run = run;
  }

  #job(mark: string) {
    const job = this.#jobs.get(mark) ?? { fate: "asked", begun: 0 };
    this.#jobs.set(mark, job);
    return job;
  }
}

function after({ state, mark }: Known, what: Change): Known {
  if (typeof what !== "object") return { state: what, mark };
  // A paused timer stays paused, unless its last run has ended meanwhile.
  return { state: state === "paused" || state === "there" ? "there" : "active", mark: what.mark };
}
