/** "Loop in rounds", "Deploy a change", and "Release a held job" in docs/guide/steps.md, as code. It shares nothing with Kron. */

/** One line of a handler. Each round runs them all, and then calls `nextRound`. */
export interface Line {
  readonly kind: "step" | "sleep" | "waitFor" | "removed";
  readonly name: string;
  readonly formerly?: string | undefined;
  /** `isPast` skips it for a job that's past it, and `allowChange` runs it anyway. */
  readonly guard?: "isPast" | "allowChange" | undefined;
}

export interface Observed {
  readonly round: number;
  /** Each step that has run, with its round. */
  readonly effects: readonly string[];
  readonly waitingFor: string | undefined;
  readonly heldBy: string | undefined;
}

export class RoundModel {
  #round = 1;
  readonly #effects: string[] = [];
  /** This round's finished calls, in order. */
  #finished: Line[] = [];
  readonly #signals = new Set<string>();
  #wait: Line | undefined;
  #heldBy: string | undefined;
  /** How many calls had finished at this round's last release. */
  #releasedCount = 0;
  /** The names that `isPast` has to be false for. */
  readonly #present = new Set<string>();

  get observed(): Observed {
    return { round: this.#round, effects: [...this.#effects], waitingFor: this.#wait?.name, heldBy: this.#heldBy };
  }

  /** Call as a process starts. Only a job that isn't in a wait meets its code. */
  deploy(code: readonly Line[]): void {
    if (this.#wait === undefined) this.#run(code);
  }

  /** Sleeps last a tick, and a `waitFor` never times out. */
  tick(code: readonly Line[]): void {
    if (this.#wait?.kind === "sleep") this.#wake(code);
  }

  /** Returns whether the job accepts it. */
  signal(code: readonly Line[], name: string): boolean {
    if (this.#signals.has(name)) return false;

    this.#signals.add(name);
    if (this.#wait?.name === name) this.#wake(code);
    return true;
  }

  /** Returns whether the job was held. */
  release(code: readonly Line[]): boolean {
    if (this.#heldBy === undefined) return false;

    this.#releasedCount = this.#finished.length;
    this.#present.add(this.#heldBy);
    this.#run(code);
    return true;
  }

  #wake(code: readonly Line[]): void {
    this.#finished.push(this.#wait as Line);
    this.#wait = undefined;
    this.#run(code);
  }

  #run(code: readonly Line[]): void {
    this.#heldBy = undefined;
    while (this.#runRound(code)) {
      for (const { name } of this.#finished) this.#signals.delete(name);
      this.#finished = [];
      this.#releasedCount = 0;
      this.#present.clear();
      this.#round += 1;
    }
  }

  /** Returns whether the handler has got to `nextRound`. */
  #runRound(code: readonly Line[]): boolean {
    const stored = [...this.#finished];
    // Kron sees the same code in every release, so only waits can hold the job.
    const unreached = new Set(stored.keys().filter((at) => stored[at]?.kind !== "step"));
    let furthest = 0;
    let skipped: string | undefined;
    const isHeld = (): boolean => unreached.values().some((at) => at >= this.#releasedCount);
    const isPast = (): boolean => unreached.values().some((at) => at >= Math.min(this.#releasedCount, furthest));

    for (const line of code) {
      const { kind, name, formerly, guard } = line;
      const own = stored.findIndex((call) => call.name === name);
      const at = own === -1 ? stored.findIndex((call) => call.name === formerly) : own;
      if (at !== -1) {
        unreached.delete(at);
        furthest = Math.max(furthest, at + 1);
        skipped = undefined;
        continue;
      }
      // This job never made it.
      if (kind === "removed") continue;

      if (guard === "isPast" && !this.#present.has(name) && isPast()) {
        skipped ??= name;
        continue;
      }
      if (guard === "isPast") this.#present.add(name);

      if (guard !== "allowChange" && isHeld()) {
        this.#heldBy = name;
        return false;
      }
      if (kind !== "step" && !this.#signals.has(name)) {
        this.#wait = line;
        return false;
      }
      this.#finished.push(line);
      if (kind === "step") this.#effects.push(`${this.#round} ${name}`);
    }

    if (isPast() && skipped !== undefined) this.#heldBy = skipped;
    else if (isHeld()) this.#heldBy = "nextRound";
    return this.#heldBy === undefined;
  }
}
