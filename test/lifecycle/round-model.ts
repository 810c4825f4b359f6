/** "Loop in rounds" and "Deploy a change" in docs/guide/steps.md, as code. It shares nothing with Kron. */

/** One line of a handler. Each round runs them all, and then calls `nextRound`. */
export interface Line {
  readonly kind: "step" | "sleep" | "waitFor" | "removed";
  readonly name: string;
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
      this.#round += 1;
    }
  }

  /** Returns whether the handler has got to `nextRound`. */
  #runRound(code: readonly Line[]): boolean {
    const stored = [...this.#finished];
    // A job only stops in a wait or a hold, so any step after its last wait ran late.
    const ahead = new Set(stored.filter(({ kind }) => kind !== "step").map(({ name }) => name));
    let skipped: string | undefined;

    for (const line of code) {
      const { kind, name, guard } = line;
      if (stored.some((call) => call.name === name)) {
        ahead.delete(name);
        skipped = undefined;
      } else if (kind === "removed") {
        // This job never made it.
      } else if (ahead.size > 0 && guard === "isPast") {
        skipped ??= name;
      } else if (ahead.size > 0 && guard === undefined) {
        this.#heldBy = name;
        return false;
      } else if (kind === "step" || this.#signals.has(name)) {
        this.#finished.push(line);
        if (kind === "step") this.#effects.push(`${this.#round} ${name}`);
      } else {
        this.#wait = line;
        return false;
      }
    }

    this.#heldBy = ahead.size > 0 ? skipped : undefined;
    return this.#heldBy === undefined;
  }
}
