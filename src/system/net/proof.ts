/**
 * Proves to the other side that this one knows the token, without sending it: HMAC-SHA-256 (RFC 2104) with the token as key, over the role
 * and the bodies of HELLO and CHALLENGE as they were sent. These contain both nonces, so a proof is valid in one handshake only. The role
 * prevents one side from using the other's proof, and nobody in between can change versions, features or the port.
 */

import { createHash, createHmac, timingSafeEqual } from "node:crypto";

/** The side that sends the proof. */
export type Role = "server" | "client";

/** The proof of `role` over the two bodies, 32 bytes. `protocol` makes the proof useless for another protocol. */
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

/** Whether two proofs are equal. The time it takes does not show where they differ. */
export function isSameProof(one: Uint8Array, other: Uint8Array): boolean {
  // `timingSafeEqual` throws for different lengths, and digests always have the same.
  const digest = (bytes: Uint8Array): Buffer => createHash("sha256").update(bytes).digest();
  return timingSafeEqual(digest(one), digest(other));
}
