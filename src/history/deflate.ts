/** Compresses the parts of blocks to raw DEFLATE. */

import { constants, createDeflateRaw, type DeflateRaw, deflateRawSync } from "node:zlib";
import { outsideRequests } from "../system/async-context.ts";

const options = { level: 1, chunkSize: 64 * 1024 };
/** An empty block of DEFLATE that is marked as the last one (RFC 1951, 3.2.3). */
const lastBlock = Buffer.from([0x03, 0x00]);
/** To make a stream takes about as long as to compress a block, so some are used again. Each has 300 KB, and belongs to no request. */
const idle: DeflateRaw[] = [];
const idleMax = 2;

/** Compresses in this thread. */
export function deflateNow(bytes: Buffer): Buffer {
  return deflateRawSync(bytes, options);
}

/** Compresses in another thread. No bytes give no bytes. */
export function deflate(bytes: Buffer): Promise<Buffer> {
  if (bytes.length === 0) return Promise.resolve(bytes);
  // After a full flush a stream refers to nothing before it, so each result can be read alone.
  const stream = idle.pop() ?? outsideRequests(createDeflateRaw, { ...options, flush: constants.Z_FULL_FLUSH });
  return new Promise((resolve, reject) => {
    const chunks: Buffer[] = [];
    const take = (chunk: Buffer): number => chunks.push(chunk);
    stream.on("data", take).on("error", reject);
    stream.write(bytes, (error) => {
      if (error) return;
      // A stream may not have passed on all of its result yet.
      while (stream.readableLength > 0) stream.read();
      stream.off("data", take).off("error", reject);
      if (idle.length < idleMax) idle.push(stream);
      else stream.close();
      resolve(Buffer.concat([...chunks, lastBlock]));
    });
  });
}
