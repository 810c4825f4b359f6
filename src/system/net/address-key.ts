import { isIPv6 } from "node:net";

/**
 * The key of a remote address for per-client limits: an IPv4 address as it is, also when mapped into IPv6, and the first 64 bits of an IPv6
 * address, since one machine has all addresses behind them.
 */
export function addressKey(remoteAddress: string): string {
  const [address = ""] = remoteAddress.split("%", 1);
  const mapped = /^::ffff:(\d+\.\d+\.\d+\.\d+)$/i.exec(address)?.[1];
  if (mapped !== undefined) return mapped;
  if (!isIPv6(address)) return remoteAddress;
  const [front = "", back] = address.toLowerCase().split("::");
  const groups = front === "" ? [] : front.split(":");
  // `::` fills up to eight groups. A dotted group at the end counts as two.
  const behind = back === undefined || back === "" ? [] : back.split(":");
  const behindCount = behind.length + (behind.at(-1)?.includes(".") === true ? 1 : 0);
  const missing = back === undefined ? 0 : 8 - groups.length - behindCount;
  const all = [...groups, ...Array.from({ length: missing }, () => "0"), ...behind];
  return `${all
    .slice(0, 4)
    .map((group) => Number.parseInt(group, 16).toString(16))
    .join(":")}::/64`;
}
