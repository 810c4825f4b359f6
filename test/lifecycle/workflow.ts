/** The steps and waits that a sequence can have a handler take. `TimerModel.runWorkflow` is their model. */

import { once } from "node:events";
import { NonRetriableError, type RunContext } from "../../src/index.ts";
import { type Mishap, signalName } from "./sequence.ts";

/**
 * One attempt's calls. A step whose function is called returns the attempt's index. A sequence
 * takes another path in each attempt, so every call is an allowed change. `round-model.ts` covers the ones that aren't.
 */
export class Workflow {
  /** What its steps and its `waitFor` returned. */
  readonly results: Record<string, unknown> = {};
  /** The idempotency key of each step whose function was called. */
  readonly keys: Record<string, string> = {};
  readonly #context: RunContext;
  readonly #attempt: number;
  readonly #waitMs: number;

  constructor(context: RunContext, attempt: number, waitMs: number) {
    this.#context = context;
    this.#attempt = attempt;
    this.#waitMs = waitMs;
  }

  /** Like the other methods, stays pending if the attempt ends first. */
  async run(mishap: Mishap | undefined): Promise<void> {
    await this.reserve(mishap);

    // The quotes begin together, and end in a known order.
    const air = this.#step("air", mishap);
    await this.#settle({ air, sea: this.#step("sea", mishap, air) });

    await this.waitFor();
    await this.#settle({ pay: this.#step("pay", mishap) });
    throw new NonRetriableError("Died");
  }

  async reserve(mishap?: Mishap): Promise<void> {
    if (!("reserve" in this.results)) await this.#settle({ reserve: this.#step("reserve", mishap) });
  }

  async waitFor(): Promise<void> {
    this.#context.allowChange(signalName);
    this.results[signalName] = (await this.#context.waitFor(signalName, { timeout: this.#waitMs })) ?? "timeout";
  }

  sleep(): Promise<void> {
    this.#context.allowChange(this.#napName);
    return this.#context.sleep(this.#napName, this.#waitMs);
  }

  /** An attempt does whatever it's told to, so it counts as having got back to wherever the earlier ones stopped. */
  skipPast(earlier: readonly Workflow[]): void {
    const naps = earlier.map((each) => each.#napName);
    for (const name of ["reserve", "air", "sea", "pay", "undo", signalName, ...naps]) this.#context.allowChange(name);
  }

  get #napName(): string {
    return `nap ${this.#context.fencingToken}`;
  }

  /** Acts on a declined step before it throws, which stores that failure. */
  async #settle(steps: Readonly<Record<string, Promise<unknown>>>): Promise<void> {
    await Promise.allSettled(Object.values(steps));

    const results = await Promise.all(Object.values(steps)).catch(async (error: Error) => {
      if (error.message === "Declined") await this.#settle({ undo: this.#step("undo", undefined) });
      throw error;
    });
    for (const [index, name] of Object.keys(steps).entries()) this.results[name] = results[index];
  }

  #step(name: string, mishap: Mishap | undefined, sibling?: Promise<unknown>): Promise<number> {
    const kind = mishap?.step === name ? mishap.kind : undefined;
    const siblingEnded = sibling?.catch(() => undefined);

    this.#context.allowChange(name);
    return this.#context.step(
      name,
      async ({ idempotencyKey, signal }) => {
        this.keys[name] = idempotencyKey;
        if (siblingEnded !== undefined) await Promise.race([siblingEnded, once(signal, "abort")]);

        if (kind === "timeOut") await once(signal, "abort");
        if (kind === "decline") throw new NonRetriableError("Declined");
        if (kind === "fail") throw new Error("Bad gateway");
        return this.#attempt;
      },
      kind === "timeOut" ? { timeout: 20 } : {},
    );
  }
}
