/**
 * Import this first, as `import "./private-network.ts"`. It re-executes the process in a private network namespace,
 * where every port is free and nothing can affect the host's network. The namespace starts with only a loopback
 * interface, and disappears when the process exits.
 *
 * If namespaces aren't permitted, the process continues as it is and `networkSkipReason` holds the reason.
 */

import { execFileSync, spawnSync } from "node:child_process";
import { REPORT_FD, REPORT_VARIABLE } from "./report.ts";

const insideVariable = "TEST_KRON_OWN_NETWORK";
/** Probes for everything the tests need: bridges, veth pairs, and creating and entering nested namespaces. */
const probeScript = [
  "ip link add trial type bridge",
  "ip link add cable type veth peer name plug",
  "unshare --net nsenter --net=/proc/self/ns/net true",
].join(" && ");
/** Try a user namespace first, which works for regular users and in most containers. Real root doesn't need one. */
const strategies = [["--map-root-user", "--net"], ["--net"]] as const;

/** Why this process has no private network, or undefined if it has one. */
export const networkSkipReason: string | undefined = process.env[insideVariable] === undefined ? enter() : undefined;
if (networkSkipReason === undefined) execFileSync("ip", ["link", "set", "lo", "up"]);

/** Never returns on success. Otherwise, returns the reason for the failure. */
function enter(): string {
  let reason = "";
  for (const flags of strategies) {
    const { status, stderr, error } = spawnSync("unshare", [...flags, "sh", "-c", probeScript], { encoding: "utf8" });
    if (status === 0) process.exit(reexecute(flags));
    reason ||= error?.message ?? stderr.trim().split("\n").at(-1) ?? "";
  }
  return `network namespaces are unavailable: ${reason}`;
}

function reexecute(flags: readonly string[]): number {
  const reports = process.env[REPORT_VARIABLE] === undefined ? [] : [REPORT_FD];
  const { status } = spawnSync("unshare", [...flags, process.execPath, ...process.execArgv, ...process.argv.slice(1)], {
    stdio: ["inherit", "inherit", "inherit", ...reports],
    env: { ...process.env, [insideVariable]: "yes" },
  });
  return status ?? 1;
}
