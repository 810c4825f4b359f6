/** Reproducible randomness for tests. Print the seed so that a failure can be replayed. */

/** A seeded pseudorandom number generator. */
export class Seeded {
  readonly seed: number;
  #state: number;

  constructor(seed: number) {
    this.seed = seed;
    this.#state = seed >>> 0;
  }

  /** Returns a number in [0, 1), from a Weyl sequence with a multiply-xorshift mixer. */
  fraction(): number {
    this.#state = (this.#state + 0x9e3779b9) >>> 0;
    let bits = this.#state;
    bits = Math.imul(bits ^ (bits >>> 16), 0x21f0aaad);
    bits = Math.imul(bits ^ (bits >>> 15), 0x735a2d97);
    return ((bits ^ (bits >>> 15)) >>> 0) / 2 ** 32;
  }

  /** Returns an integer from `min` to `max`, inclusive. */
  int(min: number, max: number): number {
    return min + Math.floor(this.fraction() * (max - min + 1));
  }

  chance(probability: number): boolean {
    return this.fraction() < probability;
  }

  pick<T>(values: readonly T[]): T {
    return values[this.int(0, values.length - 1)] as T;
  }
}

/**
 * Returns the seed for a randomized test, which is fixed by default. `KRON_SEED` replays one failed round, and
 * `KRON_BASE_SEED` changes the starting seed for all tests.
 */
export function seedFromEnvironment(): number {
  return Number(process.env.KRON_SEED ?? process.env.KRON_BASE_SEED ?? 1);
}

/** Returns a random seed, for campaigns. */
export function freshSeed(): number {
  return Math.floor(Math.random() * 2 ** 30);
}

/** Whether to run every case, as in `npm run coverage` and `npm run nightly`. */
const isFullRun = process.env.TEST_FULL !== undefined;
/** Coprime with field and frame sizes, so that a sample hits every byte position within them. */
const sampleStep = 5;

/** Returns all cases in a full run, or every fifth case to keep `npm test` fast. */
export function casesOf<T>(all: Iterable<T>): readonly T[] {
  return [...all].filter((_, index) => isFullRun || index % sampleStep === 0);
}

/** Scales a number of cases or random rounds the same way as `casesOf`. */
export function roundsOf(count: number): number {
  return isFullRun ? count : Math.ceil(count / sampleStep);
}
