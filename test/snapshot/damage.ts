/** Generates real LMDB files with known contents, and damages them. */

import { readFileSync } from "node:fs";
import { nodeDisk } from "../../src/disk/node-disk.ts";
import { crc32 } from "../../src/journal/format/frame.ts";
import { openLmdbBackend } from "../../src/snapshot/backends/lmdb-backend.ts";

/** Returns a seeded generator of integers from 0 up to, but not including, `below`. */
export function seededRoll(seed: number): (below: number) => number {
  let state = seed >>> 0;
  return (below) => {
    state = (Math.imul(state, 1664525) + 1013904223) >>> 0;
    return Math.floor((state / 2 ** 32) * below);
  };
}

/** Returns the deterministic value for a key in a given round, up to 20 KB long. */
export function valueFor(key: string, round: number): Buffer {
  const roll = seededRoll(crc32(Buffer.from(`${key}/${round}`), 0, key.length + 1 + `${round}`.length));
  const bytes = [0, roll(100), roll(2000), roll(4000), roll(20_000)][roll(5)] ?? 0;
  const value = Buffer.alloc(bytes);
  for (let offset = 0; offset < bytes; offset += 1) value[offset] = roll(256);
  return value;
}

/** Maps each key in a file to the round that last wrote it. */
export type Content = Map<string, number>;

/** Creates an LMDB file at `path` with `rounds` random writes, and returns its contents. */
export async function createFile(path: string, seed: number, rounds: number): Promise<Content> {
  const roll = seededRoll(seed);
  const content: Content = new Map();
  const store = await openLmdbBackend(path, { disk: nodeDisk });
  for (let round = 1; round <= rounds; round += 1) {
    await store.write(async (batch) => {
      for (let remaining = 1 + roll(round === 1 ? 400 : 60); remaining > 0; remaining -= 1) {
        const key = `k${roll(500)}${"x".repeat(roll(3) === 0 ? roll(50) : 0)}`;
        if (roll(4) === 0) {
          batch.remove(Buffer.from(key));
          content.delete(key);
        } else {
          batch.put(Buffer.from(key), valueFor(key, round));
          content.set(key, round);
        }
      }
    });
  }
  await store.close();
  return content;
}

const pageBytes = 4096;

/**
 * Returns a copy of `bytes` with random bits, bytes, words, sectors, or pages changed, favoring structural data. May
 * truncate it.
 */
export function damage(bytes: Buffer, roll: (below: number) => number): Buffer {
  const damaged = Buffer.from(bytes);
  const pages = bytes.length / pageBytes;
  for (let times = 1 + roll(2); times > 0; times -= 1) {
    const page = pickPage(bytes, pages, roll) * pageBytes;
    const offset = page + pickOffset(bytes, page, roll);
    const sector = offset - (offset % 512);
    const otherPage = roll(pages) * pageBytes;
    const mutations: (() => void)[] = [
      () => damaged.writeUInt8((bytes[offset] ?? 0) ^ (1 << roll(8)), offset),
      () => damaged.writeUInt8(roll(256), offset),
      () => damaged.fill([0, 0xff, 7][roll(3)] ?? 0, offset, Math.min(offset + 1 + roll(8), bytes.length)),
      () => damaged.fill(0, sector, sector + 512),
      () => bytes.copy(damaged, page, otherPage, otherPage + pageBytes),
      () => bytes.copy(damaged, sector, otherPage, otherPage + 512),
    ];
    mutations[[0, 0, 0, 1, 1, 2, 2, 3, 4, 5][roll(10)] ?? 0]?.();
  }
  return roll(30) === 0 ? damaged.subarray(0, roll(bytes.length)) : damaged;
}

/** Picks a page, favoring tree and meta pages because they're rare. */
function pickPage(bytes: Buffer, pages: number, roll: (below: number) => number): number {
  if (roll(6) === 0) return roll(2);
  if (roll(8) === 0) return roll(pages);
  const start = roll(pages);
  for (let step = 0; step < pages; step += 1) {
    const page = (start + step) % pages;
    if (page > 1 && [1, 2].includes(bytes.readUInt16LE(page * pageBytes + 18))) return page;
  }
  return start;
}

/** Picks an offset in the page header, the node offset table, a node header, or anywhere in the page. */
function pickOffset(bytes: Buffer, page: number, roll: (below: number) => number): number {
  const isMeta = page < 2 * pageBytes;
  const region = roll(4);
  if (isMeta) return roll(170);
  if (region === 0) return roll(24);
  const lower = Math.min(bytes.readUInt16LE(page + 20), pageBytes - 24);
  if (region === 1) return 24 + roll(Math.max(lower, 1));
  const node = bytes.readUInt16LE(page + 24 + 2 * roll(Math.max(lower >>> 1, 1)));
  return region === 2 && node < pageBytes - 64 ? 24 + node + roll(40) : roll(pageBytes);
}

/** Reads a whole file. */
export function readBytes(path: string): Buffer {
  return readFileSync(path);
}
