/**
 * Kron for Python clients don't URL-encode timer names, so Node's parser rejects names with spaces or non-ASCII
 * characters. We encode the URL for them, and parse the request again.
 */

import { Socket } from "node:net";
import { Duplex } from "node:stream";

/** An HTTP parser error, with the packet that caused it. */
export type ParseError = NodeJS.ErrnoException & { readonly rawPacket?: Buffer };

/** The parser's error codes for non-ASCII bytes and spaces in a URL. */
const urlErrorCodes: ReadonlySet<string> = new Set(["HPE_INVALID_URL", "HPE_INVALID_CONSTANT"]);

/** Returns a connection that replays the rejected request with its URL encoded, or undefined if that can't fix it. */
export function repairUrl(error: ParseError, socket: Duplex): Duplex | undefined {
  // Node reports the error again for each further packet. Replaying only a connection's first packet gives it at most
  // one more parser.
  const isFirstPacket = socket instanceof Socket && socket.bytesRead === error.rawPacket?.length;
  if (!isFirstPacket) return undefined;

  const request = withEncodedUrl(error);
  return request && replay(request, socket);
}

/** Returns the request with its URL encoded, provided it's complete, has no body, and has `Connection: close`. */
function withEncodedUrl({ code, rawPacket }: ParseError): Buffer | undefined {
  if (code === undefined || !urlErrorCodes.has(code) || rawPacket === undefined) return undefined;

  const text = rawPacket.toString("latin1");
  const [, url = "", rest = ""] = /^GET (\/v1\/[^\r\n]*)( HTTP\/1\.1\r\n[\s\S]*)$/.exec(text) ?? [];
  const isComplete = rest.indexOf("\r\n\r\n") === rest.length - 4 && /^connection: close\r$/im.test(rest);
  const encoded = url.replace(/[ \x80-\xff]/g, (byte) => `%${byte.charCodeAt(0).toString(16)}`);
  return isComplete && encoded !== url ? Buffer.from(`GET ${encoded}${rest}`, "latin1") : undefined;
}

/** Returns a fake connection that delivers `request` and writes the response to `socket`. */
function replay(request: Buffer, socket: Socket): Duplex {
  const connection = new Duplex({
    read: () => undefined,
    write: (chunk: Buffer, _encoding, done) => void socket.write(chunk, done),
    final: (done) => void socket.end(done),
    destroy: (error, done) => {
      socket.destroy();
      done(error);
    },
  });

  Object.assign(connection, { remoteAddress: socket.remoteAddress, remotePort: socket.remotePort });
  socket.once("close", () => connection.destroy());
  connection.push(request);
  return connection;
}
