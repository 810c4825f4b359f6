/**
 * Proves knowledge of a token without sending it: HMAC-SHA-256 (RFC 2104), keyed with the token, over the role and the
 * exact bytes of HELLO and CHALLENGE. Those contain both nonces, so a proof is only valid for one handshake. The role
 * prevents reflecting the other side's proof, and a man in the middle can't alter the versions or the port.
 */

import { createHash, createHmac, timingSafeEqual } from "node:crypto";

/** The side that sends the proof. */
export type Role = "server" | "client";

/** Computes the 32-byte proof for `role`. Including `protocol` keeps it from being replayed in another protocol. */
export function proofOf(
  token: Uint8Array,
  role: Role,
  hello: Uint8Array,
  challenge: Uint8Array,
  protocol = "kron-ipc",
): Uint8Array {
  const mac = createHmac("sha256", token);
  mac.update(`${protocol} ${role}\n`).update(hello).update(challenge);
  return new Uint8Array(mac.digest());
}

/** Compares two proofs in constant time. */
export function isSameProof(a: Uint8Array, b: Uint8Array): boolean {
  // `timingSafeEqual` throws if the lengths differ, so compare fixed-length digests.
  const digest = (bytes: Uint8Array): Buffer => createHash("sha256").update(bytes).digest();
  return timingSafeEqual(digest(a), digest(b));
}
