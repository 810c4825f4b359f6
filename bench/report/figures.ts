/** The figures on the front page of the results, each of which sets Kron beside the best peer of the same run. */

import { peers } from "../peers/peers.ts";
import type { Workload } from "../workload.ts";
import { pairedMultiple } from "./pairs.ts";
import { type Results, type Summary, summarize } from "./results.ts";

export interface Figure {
  /** Makes sense outside its workload's table. */
  readonly title: string;
  readonly workload: string;
  readonly column: string;
  /** Kron's row. */
  readonly row: string;
}

export interface Comparison {
  readonly figure: Figure;
  readonly workload: Workload;
  readonly kron: Summary;
  readonly peerTitle: string;
  readonly peer: Summary;
  /** How many times better Kron is, over the rounds. Below 1, it loses. */
  readonly multiple: Summary;
}

type Metric = readonly [workload: string, column: string, title: string];

const steady: Metric = ["steady", "small", "Enqueue and run at once"];
const steadyLarge: Metric = ["steady", "large", "Enqueue and run at once, 10 KB"];
const enqueue: Metric = ["payloads-2kb", "enqueue", "Enqueue"];
const oneCaller: Metric = ["payloads-2kb", "one", "Enqueue, with one caller"];
const drain: Metric = ["payloads-2kb", "drain", "Drain a backlog"];
const memory: Metric = ["payloads-2kb", "memory", "The app's peak memory"];
const slowDrain: Metric = ["slow-disk", "drain", "Drain on a slow disk"];

const steadyOnPostgres: Metric = ["routes", "steady", "Enqueue and run at once, on PostgreSQL"];

const routeMetrics: readonly Metric[] = [
  ["routes", "steady", "Enqueue and run at once"],
  ["routes", "enqueue", "Enqueue"],
  ["routes", "drain", "Drain a backlog"],
  ["routes", "serial", "Drain, one job at a time"],
  ["routes", "trip", "Enqueue, and wait for the result"],
];

/** The README's figures. */
export const headlines = figuresOf("kron", [steady, steadyLarge, enqueue, oneCaller, drain]);

/** Figures by their heading. */
export const figures: Readonly<Record<string, readonly Figure[]>> = {
  "In your app, on local disk": [
    ...headlines,
    ...figuresOf("kron", [
      ["payloads-10kb", "drain", "Drain a backlog, 10 KB"],
      ["routes", "serial", "Drain, one job at a time"],
      ["payloads-2kb", "coldDrain", "Drain in a new process"],
      ["long-running", "drain", "Drain after 100,000 jobs"],
      slowDrain,
      ["latency", "idle", "From enqueue to start, when idle"],
      ["payloads-2kb", "delay", "Event loop delay in a drain, p99"],
      memory,
      ["idle", "memory", "An idle app's memory"],
      ["idle", "wakeUps", "An idle app's wake-ups in a minute"],
      ["idle", "start", "Start with no jobs"],
      ["steps", "rate", "Steps"],
      ["restart", "first", "Restart with 50,000 jobs waiting"],
      ["capacity", "jobs", "The backlog that fits in 256 MB"],
      ["queries", "page", "List 50 waiting jobs"],
      ["queries", "retry", "Retry 2,000 dead jobs"],
      ["queries", "clear", "Clear 10,000 waiting jobs"],
    ]),
    ...figuresOf("kron-thread", [["pools", "drain", "Drain into a module in a thread"]]),
    ...figuresOf("kron-process", [["pools", "drain", "Drain into a module in a process"]]),
  ],
  "Under `kron supervise`": [
    ...figuresOf("kron-supervise", routeMetrics),
    ...figuresOf("kron-supervise-postgres", [steadyOnPostgres]),
  ],
  "On PostgreSQL": figuresOf("kron-postgres", [
    steady,
    enqueue,
    drain,
    ...routeMetrics.slice(-2),
    memory,
    ["takeover", "start-100000", "Cold start with 100,000 jobs waiting"],
  ]),
  "As a server": [...figuresOf("kron-server", routeMetrics), ...figuresOf("kron-server-postgres", [steadyOnPostgres])],
  "In a cluster": figuresOf("kron-cluster", routeMetrics),
};

/** Whether one of the README's figures could come from this row. */
export function isHeadlineRow(workload: Workload, row: string): boolean {
  return headlines.some(
    (figure) => figure.workload === workload.name && [figure.row, ...rivalsOf(workload, figure.row)].includes(row),
  );
}

/** Returns undefined unless Kron and a peer have both been measured. */
export function compare(figure: Figure, workloads: readonly Workload[], results: Results): Comparison | undefined {
  const workload = workloads.find(({ name }) => name === figure.workload);
  const column = workload?.columns[figure.column];
  if (workload === undefined || column === undefined)
    throw new Error(`The figure "${figure.title}" names an unknown column: ${figure.workload} ${figure.column}`);

  // A peer may have had more rounds, for another of Kron's rows.
  const rows = results.workloads[workload.name]?.rows;
  const roundCount = rows?.[figure.row]?.samples.length;
  const summaryOf = (row: string): Summary | undefined =>
    summarize(results, workload.name, row, figure.column, roundCount);
  const kron = summaryOf(figure.row);
  if (kron === undefined) return undefined;

  const comparisons = rivalsOf(workload, figure.row).flatMap((row) => {
    const peer = summaryOf(row);
    const multiple = pairedMultiple(rows?.[figure.row], rows?.[row], [figure.column, column]);
    if (peer === undefined || multiple === undefined) return [];

    return { figure, workload, kron, peerTitle: workload.rows[row] ?? row, peer, multiple };
  });
  return comparisons.toSorted((a, b) => a.multiple.median - b.multiple.median)[0];
}

/** A queue that can lose jobs in a power failure isn't doing the same work, so it's left out. */
function rivalsOf({ rows, baselines }: Workload, row: string): string[] {
  const baseline = baselines?.[row];
  return baseline === undefined
    ? Object.keys(rows).filter((id) => !id.startsWith("kron") && !peers[id]?.skipsSync)
    : [baseline];
}

function figuresOf(row: string, metrics: readonly Metric[]): Figure[] {
  return metrics.map(([workload, column, title]) => ({ title, workload, column, row }));
}
