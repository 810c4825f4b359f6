/**
 * `kron server status`, and `kron cluster status`, `transfer` and `leave`. They use the local socket, so they don't
 * need a token.
 */

import {
  type ClusterView,
  clusterHealthOf,
  describeNoQuorum,
  type NodeView,
  nodeLabel,
} from "../../../src/core/views/cluster-view.ts";
import type { NodeStatus } from "../../../src/host/nodes/server-node.ts";
import { pluralize } from "../../../src/text/format.ts";
import { withConnection } from "../../connect/connect.ts";
import type { CommandContext } from "../../context.ts";
import { CommandError, ExitCode, type ExitCodeValue } from "../../exit-codes.ts";
import { printResult } from "../../format/print-result.ts";
import { printable } from "../../format/printable.ts";
import { printLabeled, printTable } from "../../format/table.ts";
import { displayZone, formatFullTime } from "../../format/times.ts";

/** Prints the status of the server in the data directory. Exits with 4 if there is none. */
export function serverStatus(context: CommandContext): Promise<void> {
  return withConnection(context, "runtime", async ({ client, status }) => {
    if (status.mode !== "server") {
      const holder = context.store === undefined ? "the data directory is in use by" : "the store is led by";
      const message = `No server is running here: ${holder} process ${status.pid} (${status.mode})`;
      throw new CommandError(ExitCode.UNREACHABLE, message, "Use `kron runtime status` instead");
    }

    const server = (await client.call("server.status")) as NodeStatus;
    printResult(context, { server }, () => printStatus(context, server));
  });
}

function printStatus(context: CommandContext, status: NodeStatus): void {
  const { output } = context;
  const { state, reason, nodeId, role, url, raft, pid, version, startedAtMs, timers, workers, cluster } = status;
  const lines = [
    ["state:", reason === null ? state : `${state}: ${printable(reason)}`],
    ["node:", `${printable(nodeId)}, ${role}`],
    ["http:", printable(url)],
    ...(context.store === undefined ? [["raft:", printable(raft)] as const] : []),
    ["process:", `${pid}, Kron ${printable(version)}`],
    ["started:", formatFullTime(startedAtMs, displayZone(context), context.nowMs())],
    ["timers:", String(timers)],
    ["runs:", `${status.running} running, ${status.waiting} waiting`],
    ["workers:", String(workers)],
  ] as const;
  printLabeled(output, lines, 13);
  if (cluster === null) return;

  output.line();
  printNodes(output, cluster);
}

/**
 * Prints the cluster's members and their replication lag, then any timers that a node would be unable to run. Exits
 * with 8 if there's no quorum.
 */
export function clusterStatus(context: CommandContext): Promise<ExitCodeValue> {
  return withConnection(context, "runtime", async ({ client }) => {
    const { output } = context;
    const cluster = await client.call("cluster.status");
    const { nodes: missing } = await client.call("cluster.missing");

    printResult(context, { cluster, missing }, () => {
      printNodes(output, cluster);
      for (const { nodeId, count, timers } of missing) {
        if (count === 0) continue;
        output.line();
        output.line(
          `Node ${printable(nodeLabel(cluster, nodeId))} wouldn't be able to run ${pluralize(count, "timer")}:`,
        );
        for (const { timerId, missing } of timers) output.line(`  ${printable(timerId)}: ${printable(missing)}`);
        if (count > timers.length) output.line(`  … and ${count - timers.length} more`);
      }
    });

    const health = clusterHealthOf(cluster);
    if (health.status !== "no-quorum") return ExitCode.OK;

    output.message(`error: ${describeNoQuorum(health)}`);
    output.message(
      "hint: Start the other nodes. If they're lost, see docs/operations/cluster-runbooks.md#disaster-recovery",
    );
    return ExitCode.UNHEALTHY;
  });
}

const healthTones = { ok: "good", behind: "warn", unresponsive: "bad" } as const satisfies Record<
  NonNullable<NodeView["health"]>,
  string
>;

/** Prints one row per node. Columns that only the leader knows are blank if it can't be reached. */
function printNodes(output: CommandContext["output"], { nodeId, nodes }: ClusterView): void {
  const headings = ["NODE", "ROLE", "HEALTH", "TERM", "MATCH", "LAG", "CLOCK", "ADDRESS", "HTTP"];
  printTable(output, {
    columns: headings.map((heading) => ({ heading })),
    rows: nodes.map(({ id, role, health, term, match, lag, clockOffsetMs, address, http, name }) => [
      `${name === undefined ? id : printable(name)}${id === nodeId ? " (this node)" : ""}`,
      role,
      health === null ? "" : [health, healthTones[health]],
      ...[term, match, lag].map((count) => (count === null ? "" : String(count))),
      clockOffsetMs === null ? "" : `${clockOffsetMs > 0 ? "+" : ""}${clockOffsetMs} ms`,
      printable(address),
      printable(http),
    ]),
  });
}

/** Transfers leadership to the given node, or to the most up-to-date one. */
export function clusterTransfer(context: CommandContext, node?: string): Promise<void> {
  return withConnection(context, "runtime", async ({ client }) => {
    const cluster = await client.call("cluster.status");
    const request = node === undefined ? {} : { node: findNodeId(cluster, node) };
    const { leaderId: nodeId } = await client.call("cluster.transfer", request);
    printResult(context, { nodeId }, () =>
      context.output.line(`node ${printable(nodeLabel(cluster, nodeId))} is now the leader`),
    );
  });
}

/** Permanently removes the given node, or this one, from the cluster. */
export function clusterLeave(context: CommandContext, node?: string): Promise<void> {
  return withConnection(context, "runtime", async ({ client }) => {
    const cluster = await client.call("cluster.status");
    const nodeId = node === undefined ? cluster.nodeId : findNodeId(cluster, node);
    await client.call("cluster.remove", { node: nodeId });

    const label = printable(nodeLabel(cluster, nodeId));
    const text = `node ${label} has left the cluster; it can only rejoin as a new node, with an empty data directory`;
    printResult(context, { nodeId }, () => context.output.line(text));
  });
}

/** Returns the Raft ID for `text`, which is a node's name, or its number if it has no name. */
function findNodeId({ nodes }: ClusterView, text: string): number {
  const named = nodes.find(({ name }) => name === text);
  if (named !== undefined) return named.id;

  const id = Number(text);
  // Numbers follow the join order, so someone who types 3 for n3 could otherwise remove a different node.
  const hasName = nodes.some((node) => node.id === id && node.name !== undefined);
  const usesNumbers = nodes.some(({ name }) => name === undefined);
  if (Number.isSafeInteger(id) && id > 0 && usesNumbers && !hasName) return id;

  const message = `The cluster has no node named ${printable(text)}`;
  throw new CommandError(ExitCode.USAGE, message, "Run `kron cluster status` to list the nodes");
}
