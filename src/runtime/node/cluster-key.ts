import { createHash } from "node:crypto";

/** Derives the key that nodes authenticate each other with. It's a hash, because a server's clients send the secret itself as a token. */
export function clusterKey(secret: string): Uint8Array {
  return new Uint8Array(createHash("sha256").update(`kron-raft\n${secret}`).digest());
}
