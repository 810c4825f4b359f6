/** Reproducible chance for tests: a stream of numbers from a seed, which is printed so that a failure can be repeated. */

/** Draws from one seed. */
export class Seeded {
  readonly seed: number;
  #state: number;

  constructor(seed: number) {
    this.seed = seed;
    this.#state = seed >>> 0;
  }

  /** From 0 (included) to 1 (not included). A Weyl sequence whose steps are mixed by multiplications and shifts. */
  fraction(): number {
    this.#state = (this.#state + 0x9e3779b9) >>> 0;
    let bits = this.#state;
    bits = Math.imul(bits ^ (bits >>> 16), 0x21f0aaad);
    bits = Math.imul(bits ^ (bits >>> 15), 0x735a2d97);
    return ((bits ^ (bits >>> 15)) >>> 0) / 2 ** 32;
  }

  /** A whole number from `min` to `max`, both included. */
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
 * The seed for a random test, which is fixed unless the environment says otherwise. `KRON_SEED` replays one failed round, and
 * `KRON_BASE_SEED` changes where all tests start.
 */
export function seedFromEnvironment(): number {
  return Number(process.env.KRON_SEED ?? process.env.KRON_BASE_SEED ?? 1);
}

/** A new seed, for campaigns. */
export function freshSeed(): number {
  return Math.floor(Math.random() * 2 ** 30);
}

/** Whether campaigns are complete, as in `npm run coverage` and `npm run test:all`. */
const isWhole = process.env.TEST_WHOLE !== undefined;
/** Prime to the sizes of numbers and frames, so that a sample has bytes from each part of them. */
const sampleStep = 5;

/** `all` cases of a campaign; only every fifth in `npm test`, which is to be short. */
export function casesOf<T>(all: Iterable<T>): readonly T[] {
  return [...all].filter((_, at) => isWhole || at % sampleStep === 0);
}

/** How many of `count` cases or random rounds a campaign has, as for `casesOf`. */
export function roundsOf(count: number): number {
  return isWhole ? count : Math.ceil(count / sampleStep);
}
