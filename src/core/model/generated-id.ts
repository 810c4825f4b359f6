/**
 * A generated job ID ends with 12 random characters, and 4 more that are computed from them. No caller can repeat such an
 * ID, so it needs no reservation, and the check lets `apply` tell, whichever process made it. A chosen ID of the same shape
 * passes once in 16 million. The check is part of the log's format.
 */

export interface RandomBytes {
  bytes(length: number): Uint8Array;
}

const randomLength = 12;
const checkLength = 4;
const colon = 0x3a;
const characters = "ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789-_";
const fnvOffset = 0x811c9dc5;
const fnvPrime = 0x01000193;

export function generateId(prefix: string, random: RandomBytes): string {
  const bytes = random.bytes(randomLength);
  const randomAt = prefix.length + 1;

  const units = new Array<number>(randomAt + randomLength + checkLength);
  for (let at = 0; at < prefix.length; at++) units[at] = prefix.charCodeAt(at);
  units[prefix.length] = colon;

  let hash = fnvOffset;
  for (let at = 0; at < randomLength; at++) {
    const unit = characters.charCodeAt((bytes[at] as number) % characters.length);
    units[randomAt + at] = unit;
    hash = Math.imul(hash ^ unit, fnvPrime);
  }
  for (let at = 0; at < checkLength; at++) units[randomAt + randomLength + at] = checkUnitOf(hash, at);

  // Build a flat string, because a concatenated one is slower to read.
  return String.fromCharCode(...units);
}

export function isGeneratedId(id: string): boolean {
  const checkAt = id.length - checkLength;
  if (id.charCodeAt(checkAt - randomLength - 1) !== colon) return false;

  let hash = fnvOffset;
  for (let at = checkAt - randomLength; at < checkAt; at++) hash = Math.imul(hash ^ id.charCodeAt(at), fnvPrime);
  for (let at = 0; at < checkLength; at++) if (id.charCodeAt(checkAt + at) !== checkUnitOf(hash, at)) return false;
  return true;
}

/** Takes six bits at a time from the top, where FNV-1a mixes best. */
function checkUnitOf(hash: number, position: number): number {
  return characters.charCodeAt((hash >>> (26 - 6 * position)) & 63);
}
