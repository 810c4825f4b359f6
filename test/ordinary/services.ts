import type { VirtualClock } from "../../src/testing.ts";
import type { Program } from "./program.ts";

const responseMs = 1_000;

/** Everything that a program calls. It remembers each effect, and the idempotency keys that it was asked for with. */
export class Services {
  readonly keysByEffect = new Map<string, Set<string>>();
  callCount = 0;
  hasRefused = false;
  downUntilMs = 0;
  readonly #clock: VirtualClock;
  readonly #onEffect: (effect: string) => void;
  readonly #flaky: Set<string>;
  readonly #broken: Set<string>;

  constructor({ flaky, broken }: Program, clock: VirtualClock, onEffect: (effect: string) => void) {
    this.#clock = clock;
    this.#onEffect = onEffect;
    this.#flaky = new Set(flaky);
    this.#broken = new Set(broken);
  }

  async call(effect: string, key: string): Promise<string> {
    const isOk = this.receive(effect, key);
    await new Promise<void>((resolve) => void this.#clock.wakeAfter(responseMs, resolve));

    if (!isOk) throw new Error(`The request for "${effect}" failed`);
    return `receipt for ${effect}`;
  }

  /** Returns whether the caller hears of a success. */
  receive(effect: string, key: string): boolean {
    this.callCount += 1;
    if (this.#clock.nowMs() < this.downUntilMs || this.#broken.has(effect)) {
      this.hasRefused = true;
      return false;
    }

    this.keysByEffect.getOrInsertComputed(effect, () => new Set()).add(key);
    this.#onEffect(effect);
    return !this.#flaky.delete(effect);
  }

  repair(): void {
    this.#broken.clear();
  }
}
