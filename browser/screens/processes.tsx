/** The Processes screen: connected processes and cluster nodes, with their load and health. */

import type { VNode } from "preact";
import type { ProcessList, ProcessRow } from "../../src/contract/results/dashboard-views.ts";
import { formatLossWindow, summarizeProcesses } from "../../src/contract/text/process-text.ts";
import { type ClusterView, type NodeView, nodeLabel } from "../../src/core/views/cluster-view.ts";
import { formatClockSkew, formatCount, pluralize } from "../../src/text/format.ts";
import { bidiIsolate, capitalize, formatList, sentences } from "../../src/text/prose.ts";
import { formatProcessState, isDown } from "../causes.ts";
import { Icon, type ScreenView, Section, Time, Title } from "../components.tsx";
import { callApi } from "../connection.ts";
import { absenceOf, usePageState } from "../live.ts";
import { currentRoute } from "../route.ts";
import { describeStart } from "../text.ts";

/** Route: `#/processes`. */
export async function processesScreen(): Promise<ScreenView> {
  return { title: "Processes", content: <Processes list={await callApi("process.list", {})} /> };
}

const maxNames = 5;
const maxChanges = 20;
const unknownText = "Status unknown.";
const kindLabels = { runtime: "scheduler", application: "app", host: "module host", worker: "worker" } as const;

function Processes({ list }: { readonly list: ProcessList }): VNode {
  const { processes, processCount, unservedQueues, cluster } = list;
  const { times, session, pulse, isLive, isOffline } = usePageState();
  // Without a leader, a node only knows about itself.
  const isKnown = isLive && cluster?.leaderId !== null;
  const isStopped = !isOffline && absenceOf(pulse)?.kind === "stopped";
  // App processes serve every tenant, so they're hidden from a tenant's view.
  const isTenant = Boolean(session.tenant ?? currentRoute().query.get("tenant"));
  const emptyText = isTenant ? "This tenant has no workers." : unknownText;

  const unhealthyCount = cluster?.nodes.filter((node) => nodeState(node) !== "ready").length ?? 0;
  const summary = processCount === 0 ? emptyText : `${summarizeProcesses(list)}.`;
  const description = sentences(
    isStopped && "No processes are running.",
    !isStopped && (isKnown ? summary : unknownText),
    isKnown && unservedQueues.length > 0 && describeUnserved(unservedQueues),
    cluster !== undefined && (isLive || cluster.leaderId === null) && describeCluster(cluster),
    unhealthyCount > 0 && `${pluralize(unhealthyCount, "node isn't", "nodes aren't")} ready.`,
    processCount > processes.length && `Showing the first ${processes.length}.`,
  );

  return (
    <>
      <Title name="Processes" description={description} />
      {processes.length > 0 && (
        <table class="fixed" aria-label="Processes">
          <thead>
            <tr>
              <th>Process</th>
              <th class="medium">Kind</th>
              <th>State</th>
              <th class="medium">Tasks</th>
              <th class="wide">Started</th>
              <th class="right slim">Running</th>
            </tr>
          </thead>
          <tbody>
            {processes.map((process) => (
              <tr key={keyOf(process)}>
                <td>
                  <div class="named">
                    <Icon name={isDown(process) ? "waiting" : "none"} />
                    <b class="wrap">{process.name}</b>
                  </div>
                </td>
                <td class="medium soft">
                  {kindLabels[process.kind]}
                  {process.processName !== undefined && <span class="faint">, {process.processName}</span>}
                  {process.pid !== undefined && !process.name.includes(String(process.pid)) && (
                    <span class="faint">, PID {process.pid}</span>
                  )}
                </td>
                <td class={isDown(process) ? "warn" : "soft"}>
                  {!isKnown && !isDown(process) ? "unknown" : formatProcessState(process, times)}
                </td>
                <td class="medium soft truncate" title={process.tasks.join(", ")}>
                  {process.tasks.join(", ")}
                </td>
                <td class="wide soft">{process.startedAtMs !== undefined && <Time atMs={process.startedAtMs} />}</td>
                <td class="right">{isKnown && formatCount(process.runningCount)}</td>
              </tr>
            ))}
          </tbody>
        </table>
      )}
      {cluster !== undefined && (
        <Nodes cluster={cluster} isCurrent={isLive || (!isOffline && cluster.leaderId === null)} />
      )}
      <RecentChanges list={list} />
    </>
  );
}

function describeUnserved(queues: readonly string[]): string {
  const names = queues.length > maxNames ? [...queues.slice(0, maxNames), `${queues.length - maxNames} more`] : queues;
  return `No process runs ${queues.length === 1 ? "queue" : "queues"} ${formatList(names)}.`;
}

function RecentChanges({ list: { starts, losses } }: { readonly list: ProcessList }): VNode | null {
  const { times } = usePageState();
  const lines = [
    ...starts.map((start) => {
      const text = start.kind === "runtime" || start.name ? describeStart(start) : capitalize(describeStart(start));
      const where = start.kind === "runtime" && start.name ? `, in ${bidiIsolate(start.name)}` : "";
      return { atMs: start.atMs, icon: "started", text: `${text} ${times.at(start.atMs)}${where}` } as const;
    }),
    ...losses.map((loss) => {
      const { atMs, name } = loss;
      const when = formatLossWindow(loss, (ms) => times.when(ms)) ?? times.at(atMs);
      return { atMs, icon: "waiting", text: `${bidiIsolate(name)} was lost ${when}` } as const;
    }),
  ].sort((a, b) => b.atMs - a.atMs);
  if (lines.length === 0) return null;

  return (
    <Section name="Recent starts and losses">
      <ol class="lines">
        {lines.slice(0, maxChanges).map(({ atMs, icon, text }) => (
          <li key={`${atMs} ${text}`}>
            <Icon name={icon} />
            <span class="rest">{text}</span>
            <span class="end faint">{times.relative(atMs)}</span>
          </li>
        ))}
      </ol>
    </Section>
  );
}

function describeCluster(cluster: ClusterView): string {
  const leader = cluster.leaderId === null ? "with no leader" : `led by node ${nodeLabel(cluster, cluster.leaderId)}`;
  return `${cluster.nodes.length}-node cluster ${leader}.`;
}

function Nodes({ cluster, isCurrent }: { readonly cluster: ClusterView; readonly isCurrent: boolean }): VNode {
  return (
    <Section name="Nodes" note={`as seen by node ${nodeLabel(cluster, cluster.nodeId)}`}>
      <table class="fixed" aria-label="Nodes">
        <thead>
          <tr>
            <th>Node</th>
            <th>Role</th>
            <th>State</th>
            <th class="medium">Address</th>
            <th class="wide">Clock skew</th>
            <th class="right slim medium">Lag</th>
          </tr>
        </thead>
        <tbody>
          {cluster.nodes.map((node) => {
            const { id, role, address, lag, clockOffsetMs } = node;
            const state = isCurrent ? nodeState(node) : "unknown";
            return (
              <tr key={id}>
                <td>
                  <div class="named">
                    <Icon name={state === "ready" ? "none" : "waiting"} />
                    <b class="truncate">{node.name ?? `Node ${id}`}</b>
                  </div>
                </td>
                <td class="soft">{role}</td>
                <td class={state === "ready" ? "soft" : "warn"}>{state}</td>
                <td class="medium soft truncate">{address}</td>
                <td class="wide soft">{formatClockSkew(clockOffsetMs)}</td>
                <td class="right medium">{lag !== null && formatCount(lag)}</td>
              </tr>
            );
          })}
        </tbody>
      </table>
    </Section>
  );
}

function nodeState({ isUp, health }: NodeView): string {
  if (!isUp) return "disconnected";
  return health === "ok" || health === null ? "ready" : health;
}

/** In containers, several processes can have the same name and PID. */
function keyOf({ kind, name, pid, startedAtMs, lostAtMs }: ProcessRow): string {
  return `${kind} ${name} ${pid} ${startedAtMs ?? lostAtMs}`;
}
