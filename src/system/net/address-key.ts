import { isIPv6 } from "node:net";

/**
 * Returns the key for per-client limits. An IPv4 address, even one mapped into IPv6, is used as is. An IPv6 address is
 * reduced to its /64, since one machine typically controls the whole prefix.
 */
export function addressKey(remoteAddress: string): string {
  const [address = ""] = remoteAddress.split("%", 1);
  const mapped = /^::ffff:(\d+\.\d+\.\d+\.\d+)$/i.exec(address)?.[1];
  if (mapped !== undefined) return mapped;
  if (!isIPv6(address)) return remoteAddress;

  const [head = "", tail] = address.toLowerCase().split("::");
  const headGroups = head === "" ? [] : head.split(":");
  // `::` expands to make eight groups. A trailing dotted quad counts as two.
  const tailGroups = tail === undefined || tail === "" ? [] : tail.split(":");
  const tailCount = tailGroups.length + (tailGroups.at(-1)?.includes(".") === true ? 1 : 0);
  const missing = tail === undefined ? 0 : 8 - headGroups.length - tailCount;
  const all = [...headGroups, ...Array.from({ length: missing }, () => "0"), ...tailGroups];

  const prefix = all.slice(0, 4).map((group) => Number.parseInt(group, 16).toString(16));
  return `${prefix.join(":")}::/64`;
}
