/** TLS 1.3 with a pre-shared key. The key authenticates both sides, so no certificates are needed. */

import { createHmac } from "node:crypto";
import type { ConnectionOptions, TlsOptions } from "node:tls";
import { codeOf } from "../../primitives/errors.ts";

/** The empty `ca` trusts no certificate, and saves loading the system's root certificates. */
const suite = { ciphers: "TLS_AES_128_GCM_SHA256", minVersion: "TLSv1.3", ca: [] } satisfies TlsOptions;

/** Returns the options for connecting to a server that has the same `secret`. */
export function pskClientOptions(secret: Uint8Array): ConnectionOptions {
  return {
    ...suite,
    // Only called if the server presents a certificate instead of using the pre-shared key.
    checkServerIdentity: () => new Error("The server doesn't have the shared key"),
    pskCallback: () => ({ psk: derivePsk(secret), identity: "kron" }),
  };
}

/** Returns the options for a server that only accepts clients with the same `secret`. */
export function pskServerOptions(secret: Uint8Array): TlsOptions {
  return { ...suite, pskCallback: () => derivePsk(secret) };
}

/**
 * Whether a handshake failed because the two sides have different secrets. The alert depends on the OpenSSL version.
 */
export function isWrongSecret(error: unknown): boolean {
  return /ALERT_ILLEGAL_PARAMETER|ALERT_DECRYPT_ERROR|BINDER_DOES_NOT_VERIFY/.test(String(codeOf(error)));
}

function derivePsk(secret: Uint8Array): Buffer {
  return createHmac("sha256", secret).update("kron tls").digest();
}
