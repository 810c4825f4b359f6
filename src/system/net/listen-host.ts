import { lookup } from "node:dns/promises";
import { isIP } from "node:net";
import { hostname } from "node:os";

/**
 * Returns the host to listen on so that other machines can connect to `host`.
 *
 * Debian maps a machine's own name to 127.0.1.1, and some other systems to 127.0.0.1, while everyone else resolves it
 * to a LAN address. We can't tell which one, so in that case we listen on all of them.
 */
export async function resolveListenHost(
  host: string,
  resolve: (host: string) => Promise<{ readonly address: string }> = lookup,
): Promise<string> {
  if (isIP(host) !== 0 || /^localhost(\.|$)/.test(host)) return host;

  // If the name doesn't resolve, listening on it reports that.
  const { address } = await resolve(host).catch(() => ({ address: host }));
  if (address === "127.0.1.1") return "0.0.0.0";
  if (host !== hostname()) return host;
  if (address === "::1") return "::";
  return address.startsWith("127.") ? "0.0.0.0" : host;
}
