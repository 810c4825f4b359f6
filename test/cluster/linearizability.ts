/**
 * A linearizability checker. It searches for an order of calls that explains every response, where each call takes
 * effect at a single instant between its start and its end (Herlihy and Wing, "Linearizability", 1990). Calls are
 * linearized just in time, when one of them returns, so finished calls are never revisited (Lowe, "Testing for
 * linearizability", 2017).
 */

/** A recorded call. `startedAt` and `endedAt` come from one logical clock, so no two finite values are equal. */
export interface Call<Input, Output> {
  readonly by: string;
  readonly input: Input;
  /** Undefined if there was no response. The call may have taken effect at any time since it started, or never. */
  readonly output: Output | undefined;
  readonly startedAt: number;
  /** Infinity if there was no response. */
  readonly endedAt: number;
}

/**
 * Returns the state after `call`, or undefined if its output is impossible in `state`. Equal states must be equal
 * strings.
 */
export type Step<Input, Output> = (state: string, call: Call<Input, Output>) => string | undefined;

/** One possible linearization of the history so far. */
interface Linearization {
  readonly state: string;
  /** Sorted indexes of the calls that have taken effect but haven't returned. */
  readonly done: readonly number[];
}

/** Returns the first call whose response no ordering can explain, or undefined if the history is linearizable. */
export function findViolation<Input, Output>(
  calls: readonly Call<Input, Output>[],
  initial: string,
  step: Step<Input, Output>,
): Call<Input, Output> | undefined {
  const inFlight = new Set<number>();
  let linearizations: readonly Linearization[] = [{ state: initial, done: [] }];
  const events = calls.flatMap(({ startedAt, endedAt }, at) => [
    { at, time: startedAt, isEnd: false },
    { at, time: endedAt, isEnd: true },
  ]);
  for (const { at, time, isEnd } of events.sort((a, b) => a.time - b.time)) {
    if (time === Number.POSITIVE_INFINITY) break;
    if (!isEnd) inFlight.add(at);
    else {
      linearizations = linearize(at, linearizations, (state) =>
        [...inFlight].map((next) => [next, step(state, calls[next] as Call<Input, Output>)] as const),
      );
      inFlight.delete(at);
      if (linearizations.length === 0) return calls[at];
    }
  }
  return undefined;
}

/** Returns every linearization in which call `returned` has taken effect, possibly after other calls in flight. */
function linearize(
  returned: number,
  before: readonly Linearization[],
  stepsFrom: (state: string) => readonly (readonly [number, string | undefined])[],
): readonly Linearization[] {
  const seen = new Set<string>();
  const found = new Map<string, Linearization>();
  const stack = [...before];
  for (let candidate = stack.pop(); candidate !== undefined; candidate = stack.pop()) {
    const { state, done } = candidate;
    const key = `${done.join()} ${state}`;
    if (seen.has(key)) continue;
    seen.add(key);
    if (done.includes(returned)) {
      const remaining = done.filter((at) => at !== returned);
      found.set(`${remaining.join()} ${state}`, { state, done: remaining });
      continue;
    }
    for (const [at, next] of stepsFrom(state)) {
      if (next === undefined || done.includes(at)) continue;
      stack.push({ state: next, done: [...done, at].sort((a, b) => a - b) });
    }
  }
  return [...found.values()];
}

/** Records a history of calls. Omit both `end` and `endUnknown` for a call that's known to have had no effect. */
export class CallRecorder<Input, Output> {
  readonly calls: Call<Input, Output>[] = [];
  #now = 0;

  get lostCount(): number {
    return this.calls.filter(({ output }) => output === undefined).length;
  }

  /** Marks the start of a call. Call `end` with the response, or `endUnknown` if the outcome is unknown. */
  begin(by: string): { end(input: Input, output: Output): void; endUnknown(input: Input): void } {
    const startedAt = this.#tick();
    return {
      end: (input, output) => void this.calls.push({ by, input, output, startedAt, endedAt: this.#tick() }),
      endUnknown: (input) => {
        this.calls.push({ by, input, output: undefined, startedAt, endedAt: Number.POSITIVE_INFINITY });
      },
    };
  }

  #tick(): number {
    this.#now += 1;
    return this.#now;
  }
}
