/** A caller that makes one change after another, and remembers every state that its jobs have been in. */

import assert from "node:assert/strict";
import { randomBytes } from "node:crypto";
import type { Seeded } from "../support/seeded.ts";
import { type App, prunedInput, resultOf } from "./app.ts";

export interface KnownJob {
  readonly kind: "completed" | "scheduled" | "dependent" | "cancelled";
  /** Unique, and part of no other marker. */
  readonly marker: string;
  /** For a dependent, its dependency's marker. */
  readonly input?: string;
  /** Whether a pruning may have already chosen that dependency. */
  readonly mayLackInput?: boolean;
}

interface Outcome {
  readonly state: string;
  readonly result?: unknown;
}

export type Jobs = ReadonlyMap<string, KnownJob>;

export function checkResult(id: string, { marker, input, mayLackInput }: KnownJob, found: Outcome | undefined): void {
  const { state, result } = found ?? {};
  if (result === prunedInput && mayLackInput === true) return;
  assert.deepEqual({ id, state, result }, { id, state: "completed", result: resultOf(input ?? marker) });
}

export class Caller {
  /** The jobs after each change, including the one in flight. */
  readonly states: Jobs[] = [new Map()];
  /** The markers of the payloads that it has removed or replaced. */
  readonly goneMarkers: string[] = [];
  readonly ids: string[] = [];
  /** The last of `states` that we know has been acknowledged. */
  acknowledgedAt = 0;
  stepCount = 0;
  readonly #app: App;
  readonly #name: string;
  readonly #random: Seeded;
  #markerCount = 0;

  constructor(app: App, name: string, random: Seeded) {
    this.#app = app;
    this.#name = name;
    this.#random = random;
  }

  get jobs(): Jobs {
    return this.states.at(-1) as Jobs;
  }

  /** Leaves jobs of each kind, with `padding` random bytes in each completed one. */
  async prepare(count: number, padding: number): Promise<void> {
    const jobs = Array.from({ length: count }, () => ({ id: this.#newId(), marker: this.#newMarker() }));
    const handles = await this.#app.kron.enqueueMany(
      jobs.map(({ id, marker }) => ({ task: "make", id, payload: { marker, padding: randomBytes(padding) } })),
    );
    await Promise.all(handles.map((handle) => handle.finished()));
    this.states.push(new Map(jobs.map(({ id, marker }) => [id, { kind: "completed", marker }])));

    for (let remaining = 3; remaining > 0; remaining--) await this.#handOver();
    await this.#enqueue("scheduled");
  }

  async step(): Promise<void> {
    await this.#random.pick([
      () => this.#enqueue(this.#random.pick(["completed", "scheduled"])),
      () => this.#update(),
      () => this.#remove(this.#pick(this.#random.pick(["completed", "scheduled"]))),
      () => this.#handOver(),
      () => this.#handOver(),
      () => this.finishDependent(),
    ])();
    this.stepCount += 1;
  }

  /** Runs the oldest dependent, and removes it. Nothing needs its input after that. */
  async finishDependent(): Promise<void> {
    const [id, job] = this.jobs.entries().find(([, { kind }]) => kind === "dependent") ?? [];
    if (id === undefined || job === undefined) return;

    await this.#app.call((kron) => kron.jobs.promote(id), ["KRON_JOB_STATE"]);
    checkResult(id, job, await this.#app.call((kron) => kron.jobs.finished(id)));
    await this.#remove(id);
  }

  async #enqueue(kind: "completed" | "scheduled"): Promise<void> {
    const [id, marker] = [this.#newId(), this.#newMarker()];
    this.#set(id, { kind, marker });
    await this.#app.call((kron) => kron.enqueue("make", { marker }, { id, after: kind === "scheduled" ? "1d" : 0 }));
    if (kind === "completed") await this.#app.call((kron) => kron.jobs.finished(id));
  }

  async #update(): Promise<void> {
    const id = this.#pick("scheduled");
    if (id === undefined) return;

    const [replaced, marker] = [this.jobs.get(id)?.marker as string, this.#newMarker()];
    this.#set(id, { kind: "scheduled", marker });
    await this.#app.call((kron) => kron.jobs.update(id, { payload: { marker } }));
    this.goneMarkers.push(replaced);
  }

  /** Gives a completed job a dependent, and then removes it. */
  async #handOver(): Promise<void> {
    const inputId = this.#pick("completed");
    if (inputId === undefined) return;

    const app = this.#app;
    const [id, marker, input] = [this.#newId(), this.#newMarker(), this.jobs.get(inputId)?.marker as string];
    const job = { kind: "dependent", marker, input, mayLackInput: app.hasPruned } as const;
    this.#set(id, job);

    const options = { id, after: "1d", dependsOn: [inputId] } as const;
    const refusals = app.hasPruned ? ["KRON_DEPENDENCY_INVALID"] : [];
    const handle = await app.call((kron) => kron.enqueue("use", { marker }, options), refusals);
    if (handle === undefined) this.states.pop();
    await this.#remove(inputId);
  }

  async #remove(id: string | undefined): Promise<void> {
    if (id === undefined) return;

    const { kind, marker } = this.jobs.get(id) as KnownJob;
    const wasThere = (await this.#app.call((kron) => kron.jobs.get(id))) !== undefined;
    assert.ok(wasThere || this.#app.hasPruned, `${id} has disappeared`);

    // An unfinished job is cancelled first.
    if (kind === "scheduled") this.#set(id, { kind: "cancelled", marker }, undefined);
    else this.#set(id, undefined);
    await this.#app.call((kron) => kron.jobs.remove(id), ["KRON_JOB_NOT_FOUND"]);
    // What a full history has forgotten goes with its file.
    if (!this.#app.hasPruned) this.goneMarkers.push(marker);
  }

  /** Call before a change, with what it takes the job through. */
  #set(id: string, ...stages: readonly (KnownJob | undefined)[]): void {
    this.acknowledgedAt = this.states.length - 1;
    for (const job of stages) {
      const jobs = new Map(this.jobs);
      if (job === undefined) jobs.delete(id);
      else jobs.set(id, job);
      this.states.push(jobs);
    }
  }

  #pick(kind: KnownJob["kind"]): string | undefined {
    return this.#random.pick([...this.jobs].filter(([, job]) => job.kind === kind))?.[0];
  }

  #newId(): string {
    const id = `${this.#name}-${this.ids.length}`;
    this.ids.push(id);
    return id;
  }

  #newMarker(): string {
    return `zq7${this.#name}${this.#markerCount++}x`;
  }
}
