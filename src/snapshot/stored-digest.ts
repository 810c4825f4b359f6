import { digest } from "../core/state/digest.ts";
import type { State } from "../core/state/state.ts";
import { isLostValue } from "../core/values/encoded-value.ts";
import { crc32 } from "../journal/format/frame.ts";

/**
 * Returns a digest in which a large payload counts as its size and checksum. The state has both for a payload that's
 * in a file, so this doesn't read those, and doesn't find damage in them. Once there is known damage, it reads them all.
 */
export function storedDigest(state: State): string {
  const { payloads } = state.items;
  const checksumOf = (itemIndex: number): number => {
    const location = payloads.large.locationOf(itemIndex);
    if (location !== undefined && state.payloadFiles?.isDamaged !== true) return location.checksum;

    const payload = payloads.peek(itemIndex) as Uint8Array;
    // A backup gives a lost payload this checksum.
    return isLostValue(payload) ? 0 : crc32(payload, 0, payload.length);
  };

  return digest(state, (itemIndex) => [payloads.bytesOf(itemIndex), checksumOf(itemIndex) >>> 0]);
}
