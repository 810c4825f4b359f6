/** Generates and hashes the secrets of access tokens. */

import { hash } from "node:crypto";
import type { Random } from "../../ports.ts";

const secretBytes = 32;

/** Generates a secret: `kron_` followed by 43 base64url characters. The prefix lets secret scanners detect leaks. */
export function createSecret(random: Random): string {
  return `kron_${Buffer.from(random.bytes(secretBytes)).toString("base64url")}`;
}

/** Returns a secret's SHA-256 in hex. */
export function hashToken(secret: string): string {
  return hash("sha256", secret, "hex");
}
