/**
 * A run log holds its attempts' output byte for byte, interleaved with marker lines that Kron adds. Each marker is an
 * RFC 7464 record: the byte 0x1E at the start of a line, then JSON, then a line feed.
 *
 * ```
 * 0x1E {"attempt":1,"at":1774746000000} LF      precedes an attempt's first output
 * …                                             the output
 * 0x1E {"truncated":1048576} LF                 the file reached its size limit, and nothing follows
 * 0x1E {"lost":4096} LF                         4,096 bytes of output couldn't be written
 * ```
 *
 * A job can print a fake marker, but that only misleads readers of its own log.
 */

import { ignoreErrors } from "../primitives/errors.ts";
import { isNonNegativeInteger } from "../primitives/guards.ts";

/** The byte that starts a marker line. */
export const markerByte = 0x1e;

export type RunLogMarker =
  | { readonly kind: "attempt"; readonly attempt: number; readonly atMs: number }
  | { readonly kind: "truncated"; readonly maxBytes: number }
  | { readonly kind: "lost"; readonly bytes: number };

/** The maximum length of a marker line. */
export const maxMarkerBytes = 128;

/** Encodes `mark` as a line. */
export function encodeMarker(mark: RunLogMarker): Uint8Array {
  return Buffer.from(`\u001e${JSON.stringify(fieldsOf(mark))}\n`, "latin1");
}

/** Decodes the text between 0x1E and the line feed. Returns undefined if it isn't a marker. */
export function decodeMarker(text: string): RunLogMarker | undefined {
  const fields = parseJsonObject(text);
  if (fields === undefined) return undefined;

  const { attempt, at, truncated, lost } = fields;
  if (isNonNegativeInteger(attempt) && isNonNegativeInteger(at)) return { kind: "attempt", attempt, atMs: at };
  if (isNonNegativeInteger(truncated)) return { kind: "truncated", maxBytes: truncated };
  return isNonNegativeInteger(lost) ? { kind: "lost", bytes: lost } : undefined;
}

function fieldsOf(mark: RunLogMarker): object {
  if (mark.kind === "attempt") return { attempt: mark.attempt, at: mark.atMs };
  return mark.kind === "truncated" ? { truncated: mark.maxBytes } : { lost: mark.bytes };
}

function parseJsonObject(text: string): Readonly<Record<string, unknown>> | undefined {
  // The job's own output may happen to contain this byte.
  const value: unknown = ignoreErrors(() => JSON.parse(text));
  return typeof value === "object" && value !== null ? { ...value } : undefined;
}

/** A chunk of output, or a marker. */
export type RunLogPiece =
  { readonly kind: "output"; readonly bytes: Uint8Array } | { readonly kind: "mark"; readonly mark: RunLogMarker };

const lineFeed = 0x0a;

/** Splits a run log into output and markers, given chunks of any size. */
export class RunLogSplitter {
  /** Buffered bytes that may be the start of a marker. */
  #pending: Buffer = Buffer.alloc(0);
  #isAtLineStart = true;

  /** Returns the pieces that `chunk` completes, and buffers a possible partial marker. */
  push(chunk: Uint8Array): RunLogPiece[] {
    const bytes = Buffer.concat([this.#pending, chunk]);
    this.#pending = Buffer.alloc(0);

    const pieces: RunLogPiece[] = [];
    let outputFrom = 0;
    let at = 0;
    while (at < bytes.length) {
      const isMarker = this.#isAtLineStart && bytes[at] === markerByte;
      const end = bytes.indexOf(lineFeed, at);
      if (isMarker && end === -1 && bytes.length - at < maxMarkerBytes) {
        this.#pending = bytes.subarray(at);
        break;
      }

      const next = end === -1 ? bytes.length : end + 1;
      const isWholeMarker = isMarker && end !== -1 && next - at <= maxMarkerBytes;
      const mark = isWholeMarker ? decodeMarker(bytes.toString("utf8", at + 1, end)) : undefined;
      if (mark !== undefined) {
        if (at > outputFrom) pieces.push({ kind: "output", bytes: bytes.subarray(outputFrom, at) });
        pieces.push({ kind: "mark", mark });
        outputFrom = next;
      }

      this.#isAtLineStart = end !== -1;
      at = next;
    }

    if (at > outputFrom) pieces.push({ kind: "output", bytes: bytes.subarray(outputFrom, at) });
    return pieces;
  }

  /** Flushes whatever is still buffered at the end of the log. */
  end(): RunLogPiece[] {
    const bytes = this.#pending;
    this.#pending = Buffer.alloc(0);
    return bytes.length === 0 ? [] : [{ kind: "output", bytes }];
  }
}
