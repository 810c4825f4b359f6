/** Slots: small files have two and write them in turn, so that an interrupted write damages only one. A slot is one frame without salt. */

import { laterVersionError } from "../core/format.ts";
import { bodyChecksum, emptyHeader, type FrameHeader, frameBytes, frameHeaderBytes, readHeader } from "./frame.ts";

/** Bytes of one slot. */
export const slotBytes = 4096;

/** A good slot: its header, and where its body is. */
export interface Slot {
  readonly header: FrameHeader;
  readonly bodyAt: number;
  readonly bodyEnd: number;
}

/**
 * The slot at `at`; undefined if it is damaged. Throws `KRON_DATA_VERSION` for another kind or version: the other
 * slot may be readable, but older than what a newer version has written.
 */
export function readSlot(
  bytes: Uint8Array,
  at: number,
  { kind, name, path }: { readonly kind: number; readonly name: string; readonly path: string },
): Slot | undefined {
  const header = emptyHeader();
  const fault = readHeader(bytes, at, header, 0);
  if (fault === "version" || (fault === undefined && header.kind !== kind)) {
    throw laterVersionError(`an unknown ${name} at ${path}:${at}`);
  }
  if (fault !== undefined || frameBytes(header.bodyBytes) > slotBytes) return undefined;
  const bodyAt = at + frameHeaderBytes;
  if (bodyChecksum(bytes, bodyAt, header.bodyBytes) !== header.bodyCrc) return undefined;
  return { header, bodyAt, bodyEnd: bodyAt + header.bodyBytes };
}
