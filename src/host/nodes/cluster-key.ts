import { scryptSync } from "node:crypto";

/**
 * Part of the protocol, since every node must derive the same key. It takes 16 MiB of memory, which a small board can
 * spare.
 */
const cost = { N: 2 ** 14, r: 8, p: 1 };
const keyBytes = 32;

/**
 * Derives the key that nodes authenticate each other with. Anyone who records a handshake can test guesses of the
 * secret offline, so this uses scrypt (RFC 7914). It's slow on purpose: call it once, at startup. The salt is fixed,
 * because new nodes share only the secret.
 */
export function deriveClusterKey(secret: string): Uint8Array {
  return new Uint8Array(scryptSync(secret, "kron-raft", keyBytes, cost));
}
