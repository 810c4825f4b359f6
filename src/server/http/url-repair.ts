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

/** The client writes the method, a space, and the URL separately, so the parser may already have consumed the first two. */
const requestStart = "GET ";
/** Enough for the longest name and the client's headers. */
const maxIncompleteBytes = 4_096;

/** What has arrived of each rejected request, as Latin-1. Node reports the error again for each further packet. */
const incompleteRequests = new WeakMap<Socket, string>();

/**
 * Returns a connection that replays the rejected request with its URL encoded, `"incomplete"` if more of it has to arrive
 * first, or undefined if that can't fix it. Only a connection's first request is replayed, so it gets at most one more
 * parser.
 */
export function repairUrl({ code = "", rawPacket }: ParseError, socket: Duplex): Duplex | "incomplete" | undefined {
  if (!(socket instanceof Socket) || !urlErrorCodes.has(code) || rawPacket === undefined) return undefined;

  const earlier = incompleteRequests.get(socket) ?? requestStart.slice(0, socket.bytesRead - rawPacket.length);
  const text = earlier + rawPacket.toString("latin1");
  incompleteRequests.delete(socket);
  if (text.length !== socket.bytesRead || !text.startsWith(`${requestStart}/v1/`)) return undefined;

  if (!text.includes("\r\n\r\n") && text.length <= maxIncompleteBytes) {
    incompleteRequests.set(socket, text);
    return "incomplete";
  }

  const request = withEncodedUrl(text);
  return request && replay(request, socket);
}

/** Returns the request with its URL encoded, provided it's complete, has no body, and has `Connection: close`. */
function withEncodedUrl(text: string): Buffer | undefined {
  const [, url = "", rest = ""] = /^GET (\/v1\/[^\r\n]*)( HTTP\/1\.1\r\n[\s\S]*)$/.exec(text) ?? [];
  const hasBody = rest.indexOf("\r\n\r\n") !== rest.length - 4 || /^content-length: *[1-9]/im.test(rest);
  if (hasBody || !/^connection: close\r$/im.test(rest)) return undefined;

  const encoded = url.replace(/[ \x80-\xff]/g, (byte) => `%${byte.charCodeAt(0).toString(16)}`);
  return encoded === url ? undefined : Buffer.from(`GET ${encoded}${rest}`, "latin1");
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
