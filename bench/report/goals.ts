/** The targets that Kron's queues and clusters were designed for, checked against the results. */

import { formatTable } from "../stats.ts";
import { formatValue, type Results, summarize } from "./results.ts";

type Goal = readonly [
  title: string,
  comparison: "at least" | "at most",
  target: number,
  unit: string,
  measured: number,
];

export function renderGoals(results: Results | undefined): string {
  const medianOf = (workload: string, row: string, column: string): number =>
    summarize(results, workload, row, column)?.median ?? Number.NaN;
  const ratioOf = (workload: string, column: string, others = ["bullmq", "graphile-worker"]): number =>
    medianOf(workload, "kron", column) / Math.max(...others.map((peer) => medianOf(workload, peer, column)));
  const webCost = (column: string): number => medianOf("web-and-workers", "kron-postgres", column);
  const rivals = ["bullmq", "graphile-worker", "pg-boss"];
  const orderedRatio = medianOf("ordered", "ordered", "rate") / medianOf("ordered", "limited", "rate");

  const goals: readonly Goal[] = [
    ["Warm 2 KB enqueue, relative to the best peer", "at least", 2, "×", ratioOf("payloads-2kb", "enqueue", rivals)],
    ["Warm 2 KB drain, relative to the best peer", "at least", 1, "×", ratioOf("payloads-2kb", "drain", rivals)],
    ["Event loop delay in that drain, p99", "at most", 15, " ms", medianOf("payloads-2kb", "kron", "delay")],
    ["Peak memory in that run, relative to BullMQ", "at most", 1, "×", ratioOf("payloads-2kb", "memory", ["bullmq"])],
    ["Warm 10 KB enqueue, relative to the best peer", "at least", 1, "×", ratioOf("payloads-10kb", "enqueue")],
    ["Warm 10 KB drain, relative to the best peer", "at least", 1.2, "×", ratioOf("payloads-10kb", "drain")],
    ["Import time, relative to BullMQ", "at most", 1, "×", ratioOf("import", "time", ["bullmq"])],
    ["Cluster failover after `kill -9`", "at most", 1_000, " ms", medianOf("failover", "killed", "failover")],
    ["Cluster failover after a suspension", "at most", 3_000, " ms", medianOf("failover", "suspended", "failover")],
    ["Ordered groups, relative to `groupConcurrency: 1`", "at least", 70, "%", 100 * orderedRatio],
    ["Batches of 100, relative to pg-boss", "at least", 1, "×", ratioOf("batches", "rate", ["pg-boss"])],
    ["Share of a rate that varied costs use", "at least", 90, "%", medianOf("rates", "costs", "used")],
    ["The same, in the busiest window", "at most", 100, "%", medianOf("rates", "costs", "peak")],
    ["Memory per timer waiting for a rate", "at most", 1_024, " bytes", medianOf("rates", "timers", "bytes")],
    ["`counts()` with 30,000 dead jobs from timers", "at most", 1, " ms", medianOf("backlog", "dead", "counts")],
    ["Health checks with a million jobs waiting", "at most", 1, "% of a core", medianOf("health", "million", "cpu")],
    ["Round trips for a producer's enqueue", "at most", 1.1, "", webCost("enqueue")],
    ["Round trips from that enqueue to a start on the leader", "at most", 5, "", webCost("start")],
    ["App and database CPU per job from a producer", "at most", 1.5, " ms", webCost("cpu")],
    ["Statements per hour with two idle workers on one machine", "at most", 7_500, "", webCost("idle")],
    ["`jobs.get` while two producers stream at half capacity, p99", "at most", 100, " ms", webCost("get")],
    ["A cold producer's CPU through its first enqueue", "at most", 300, " ms", webCost("cold")],
  ];
  const rows = goals.map(([title, comparison, target, unit, measured]) => {
    const goal = `${comparison} ${formatValue(target)}${unit}`;
    if (Number.isNaN(measured)) return [title, goal, "–", "–"];
    const isMet = comparison === "at least" ? measured >= target : measured <= target;
    const isClose = Math.abs(measured - target) <= 0.1 * target;
    return [title, goal, formatValue(measured) + unit, isMet ? "Met" : isClose ? "Within 10%" : "**Missed**"];
  });
  return formatTable(["Workload", "Goal", "Measured", "Result"], rows, 2);
}
