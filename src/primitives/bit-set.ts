/** An immutable set of integers from 0 to 63, whose queries take only a few instructions. */
export class BitSet {
  readonly #low: number;
  readonly #high: number;
  /** How many numbers are in the set. */
  readonly size: number;

  private constructor(low: number, high: number) {
    this.#low = low;
    this.#high = high;
    this.size = bitCount(low) + bitCount(high);
  }

  /** Creates a set from integers between 0 and 63. */
  static of(values: Iterable<number>): BitSet {
    let low = 0;
    let high = 0;
    for (const value of values) {
      if (value < 32) low |= 1 << value;
      else high |= 1 << (value - 32);
    }
    return new BitSet(low, high);
  }

  /** Whether `value` (0 to 63) is in the set. */
  has(value: number): boolean {
    return ((value < 32 ? this.#low >>> value : this.#high >>> (value - 32)) & 1) === 1;
  }

  /** Returns the smallest value that's at least `from` (0 to 64), or -1. */
  next(from: number): number {
    if (from < 32) {
      const word = this.#low & (-1 << from);
      if (word !== 0) return lowestBit(word);
      return this.#high === 0 ? -1 : 32 + lowestBit(this.#high);
    }
    if (from > 63) return -1;
    const word = this.#high & (-1 << (from - 32));
    return word === 0 ? -1 : 32 + lowestBit(word);
  }

  /** Returns the largest value that's at most `from` (-1 to 63), or -1. */
  prev(from: number): number {
    if (from > 31) {
      const word = this.#high & (-1 >>> (63 - from));
      if (word !== 0) return 63 - Math.clz32(word);
      return 31 - Math.clz32(this.#low);
    }
    if (from < 0) return -1;
    return 31 - Math.clz32(this.#low & (-1 >>> (31 - from)));
  }

  /** Counts the values below `limit` (0 to 64). */
  countBelow(limit: number): number {
    if (limit <= 0) return 0;
    if (limit <= 32) return bitCount(this.#low & (-1 >>> (32 - limit)));
    return bitCount(this.#low) + bitCount(this.#high & (-1 >>> (64 - limit)));
  }

  /** Returns the values in ascending order. */
  values(): number[] {
    const values: number[] = [];
    for (let value = this.next(0); value >= 0; value = this.next(value + 1)) values.push(value);
    return values;
  }

  /** Returns a short string that uniquely identifies the set's contents. */
  key(): string {
    return `${(this.#low >>> 0).toString(36)}.${(this.#high >>> 0).toString(36)}`;
  }
}

/** Counts the set bits in a 32-bit word. */
export function bitCount(word: number): number {
  const pairs = word - ((word >>> 1) & 0x55555555);
  const nibbles = (pairs & 0x33333333) + ((pairs >>> 2) & 0x33333333);
  return Math.imul((nibbles + (nibbles >>> 4)) & 0x0f0f0f0f, 0x01010101) >>> 24;
}

/** Returns the position of the lowest set bit in a nonzero 32-bit word. */
export function lowestBit(word: number): number {
  return 31 - Math.clz32(word & -word);
}
