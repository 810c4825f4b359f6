import { lookup } from "node:dns/promises";
import { isIPv4 } from "node:net";
import { KronError } from "../../primitives/errors.ts";

/** Resolves a host name to an IP address. Rejects with `KRON_LISTEN_FAILED`. */
export async function resolveHost(host: string): Promise<string> {
  try {
    return (await lookup(host)).address;
  } catch (cause) {
    const message = `Cannot resolve host "${host}"`;
    throw new KronError("KRON_LISTEN_FAILED", message, { cause });
  }
}

export function isLoopback(ip: string): boolean {
  const plain = ip.toLowerCase().replace(/^::ffff:/, "");
  return plain === "::1" || (isIPv4(plain) && plain.startsWith("127."));
}

/** Throws `KRON_LISTEN_FAILED` if tokens would cross the network unencrypted and the user hasn't opted in. */
export function checkTransportSecurity(ip: string, isEncrypted: boolean, isInsecure: boolean): void {
  if (isEncrypted || isInsecure || isLoopback(ip)) return;
  const message = `Listening on ${ip} requires TLS, because others on the network could read tokens`;
  throw new KronError("KRON_LISTEN_FAILED", message, {
    hint: "Pass --tls-cert and --tls-key, listen on 127.0.0.1, or add --insecure if you trust the network",
  });
}
