/**
 * Returns a stable, non-cryptographic 32-bit hash. `H` in cron expressions, jitter, and stored keys depend on it, so it
 * must never change.
 *
 * It's FNV-1a over the UTF-16 code units, low byte first, with the offset basis 0x811C9DC5 XOR `seed`, followed by
 * MurmurHash3's 32-bit finalizer to improve the low bits.
 */
export function stableHash(text: string, seed = 0): number {
  let hash = (0x811c9dc5 ^ seed) | 0;
  for (let index = 0; index < text.length; index += 1) {
    const unit = text.charCodeAt(index);
    hash = Math.imul(hash ^ (unit & 0xff), 0x01000193);
    hash = Math.imul(hash ^ (unit >>> 8), 0x01000193);
  }

  hash = Math.imul(hash ^ (hash >>> 16), 0x85ebca6b);
  hash = Math.imul(hash ^ (hash >>> 13), 0xc2b2ae35);
  return (hash ^ (hash >>> 16)) >>> 0;
}

/**
 * Writes a 64-bit hash to the two words of `hash`. It's unpredictable without the two-word `key`. Snapshots store these
 * hashes, so it must never change.
 *
 * It's HalfSipHash-2-4 (Aumasson and Bernstein) over the UTF-16 code units, low byte first.
 */
export function keyedHash(text: string, key: Uint32Array, hash: Uint32Array): void {
  let v0 = (key[0] as number) | 0;
  let v1 = (key[1] as number) ^ 0xee;
  let v2 = (key[0] as number) ^ 0x6c796765;
  let v3 = (key[1] as number) ^ 0x74656462;

  // The last word includes the length in bytes. After that comes one finalization step per output word.
  const last = text.length >> 1;
  for (let step = 0; step <= last + 2; step++) {
    let word = 0;
    if (step < last) word = text.charCodeAt(2 * step) | (text.charCodeAt(2 * step + 1) << 16);
    else if (step === last) word = (text.length << 25) | (text.length % 2 === 1 ? text.charCodeAt(2 * last) : 0);
    else if (step === last + 1) v2 ^= 0xee;
    else v1 ^= 0xdd;

    v3 ^= word;
    for (let round = step > last ? 4 : 2; round > 0; round--) {
      v0 = (v0 + v1) | 0;
      v1 = rotateLeft(v1, 5) ^ v0;
      v2 = (v2 + v3) | 0;
      v3 = rotateLeft(v3, 8) ^ v2;
      v0 = (rotateLeft(v0, 16) + v3) | 0;
      v3 = rotateLeft(v3, 7) ^ v0;
      v2 = (v2 + v1) | 0;
      v1 = rotateLeft(v1, 13) ^ v2;
      v2 = rotateLeft(v2, 16);
    }
    v0 ^= word;
    if (step > last) hash[step - last - 1] = v1 ^ v3;
  }
}

function rotateLeft(word: number, bits: number): number {
  return (word << bits) | (word >>> (32 - bits));
}

/**
 * Returns a 12-bit hash of a task's name, enough to tell nearly all tasks apart. Tombstones store it instead of the
 * name.
 */
export function taskHashOf(task: string | undefined): number {
  return stableHash(task ?? "") & 0xfff;
}
