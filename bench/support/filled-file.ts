import { fdatasyncSync, openSync, writeSync } from "node:fs";

/** Linux caches one large write as a single folio of up to several megabytes, which makes each later write to it about 30 µs slower. */
const chunkBytes = 64 * 1024;

/** Creates a synced file of at least `bytes` zeros, and returns its descriptor. Baselines preallocate their space, as the journal does. */
export function openFilled(path: string, bytes: number): number {
  const file = openSync(path, "w");
  const zeros = new Uint8Array(chunkBytes);
  for (let at = 0; at < bytes; at += chunkBytes) writeSync(file, zeros, 0, chunkBytes, at);
  fdatasyncSync(file);
  return file;
}
