import type { Readable } from "node:stream";

/** Returns all the text that a paused stream has ready. In Node.js 26, `read()` only returns one chunk. */
export function readBuffered(stream: Readable): string {
  const chunks: Buffer[] = [];
  for (let chunk = stream.read(); chunk !== null; chunk = stream.read()) chunks.push(Buffer.from(chunk));
  return Buffer.concat(chunks).toString();
}
