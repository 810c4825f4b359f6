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
  const percentOf = (row: string, base: string, workload = "queues"): number =>
    (100 * medianOf(workload, row, "rate")) / medianOf(workload, base, "rate");
  const serverQueues = ["bullmq", "bullmq-everysec", "graphile-worker", "pg-boss"];
  const speedupOf = (workload: string, column: string, others = ["bullmq", "graphile-worker"]): number =>
    medianOf(workload, "kron", column) / Math.max(...others.map((peer) => medianOf(workload, peer, column)));
  const payloadGoals = (kilobytes: number, target: number): Goal[] => {
    const workload = `payloads-${kilobytes}kb`;
    const subject = `${kilobytes} KB payloads, relative to the better of BullMQ (always) and Graphile Worker`;
    return [
      [`Enqueuing ${subject}`, "at least", target, "×", speedupOf(workload, "enqueue")],
      [`Draining ${subject}`, "at least", target, "×", speedupOf(workload, "drain")],
    ];
  };
  const speedup = speedupOf("drain", "empty", serverQueues);
  const delayMs = Math.max(
    ...["drain", "payloads-2kb", "payloads-10kb"].map((name) => medianOf(name, "kron", "delay")),
  );
  const slowdown = medianOf("backlog", "group", "roundTrip") / medianOf("backlog", "none", "roundTrip");
  const scalingOf = (column: string, baseRow = "kron-postgres", baseColumn = "one"): number =>
    medianOf("scaling", "kron-postgres", column) / medianOf("scaling", baseRow, baseColumn);
  const fleetCost = medianOf("fleet", "40", "cpu") / medianOf("fleet", "2", "cpu");
  const webCost = (column: string): number => medianOf("web-and-workers", "kron-postgres", column);
  const shapes = ["wide", "chain"];
  const growth = Math.max(
    ...shapes.map(
      (shape) => medianOf("dependencies", `${shape}-10000`, "time") / medianOf("dependencies", `${shape}-2500`, "time"),
    ),
  );
  const goals: readonly Goal[] = [
    ["Draining tiny jobs, relative to the best of BullMQ, Graphile Worker, and pg-boss", "at least", 2.5, "×", speedup],
    ...payloadGoals(2, 1.5),
    ...payloadGoals(10, 1.1),
    ["Event loop delay while draining, p99, at the worst of the three payload sizes", "at most", 20, " ms", delayMs],
    ["Memory with 1 GB of waiting payloads", "at most", 200, " MB", medianOf("gigabyte", "kron", "memory")],
    ["Draining with priorities and groups, relative to plain jobs", "at least", 70, "%", percentOf("mixed", "plain")],
    ["Draining 10,000 rate-limited groups, relative to plain jobs", "at least", 70, "%", percentOf("paced", "plain")],
    [
      "Draining 1,000 ordered groups, relative to `groupConcurrency: 1`",
      "at least",
      70,
      "%",
      percentOf("ordered", "limited", "ordered"),
    ],
    ["Batches of 100, relative to pg-boss", "at least", 1, "×", speedupOf("batches", "rate", ["pg-boss"])],
    ["CPU while 10,000 groups wait for their rate", "at most", 1, "%", medianOf("waiting-groups", "waiting", "cpu")],
    [
      "Fan-in, relative to BullMQ's flows",
      "at least",
      2,
      "×",
      speedupOf("flows", "rate", ["bullmq", "bullmq-everysec"]),
    ],
    ["Time for four times as many dependencies, in the worse of the two shapes", "at most", 4, "×", growth],
    ["10 ms jobs in a limited queue, relative to bare timers", "at least", 90, "%", percentOf("limited", "bare")],
    [
      "CPU-bound jobs in threads, relative to bare piscina",
      "at least",
      90,
      "%",
      percentOf("thread", "piscina", "pool"),
    ],
    ["Event loop delay during CPU-bound jobs, p99", "at most", 20, " ms", medianOf("pool", "thread", "delay")],
    ["10 ms jobs on two replicas, relative to one", "at least", 1.8, "×", scalingOf("two")],
    ["10 ms jobs on four replicas, relative to one", "at least", 3.5, "×", scalingOf("four")],
    ["Four replicas, relative to Graphile Worker", "at least", 1, "×", scalingOf("four", "graphile-worker", "four")],
    ["Leader CPU per job with 40 replicas, relative to 2", "at most", 1.5, "×", fleetCost],
    ["Round trips for a producer's enqueue", "at most", 1.1, "", webCost("enqueue")],
    ["Round trips from that enqueue to a start on the leader", "at most", 5, "", webCost("start")],
    ["App and database CPU per job from a producer", "at most", 1.5, " ms", webCost("cpu")],
    ["Statements per hour with two idle workers on one machine", "at most", 7_500, "", webCost("idle")],
    ["A cold producer's CPU through its first enqueue", "at most", 300, " ms", webCost("cold")],
    ["Round trip behind a saturated group, relative to an empty queue", "at most", 1, "×", slowdown],
    ["`counts()` with a million waiting jobs", "at most", 1, " ms", medianOf("backlog", "million", "counts")],
    ["`counts()` with 30,000 dead jobs from timers", "at most", 1, " ms", medianOf("backlog", "dead", "counts")],
    ["`clear()` of 100,000 jobs", "at most", 1_000, " ms", medianOf("backlog", "group", "clear")],
    [
      "Memory with a million waiting jobs in 100,000 groups",
      "at most",
      300,
      " MB",
      medianOf("backlog", "million", "memory"),
    ],
    ["Cluster failover after `kill -9`", "at most", 1_000, " ms", medianOf("failover", "killed", "failover")],
    [
      "Cluster failover with a suspended leader",
      "at most",
      3_000,
      " ms",
      medianOf("failover", "suspended", "failover"),
    ],
    ["Health checks with a million jobs waiting", "at most", 1, "% of a core", medianOf("health", "million", "cpu")],
    ["An idle node's memory above Node.js alone", "at most", 40, " MB", medianOf("idle-cluster", "node", "memory")],
    [
      "Files written by an idle node",
      "at most",
      0,
      "",
      summarize(results, "idle-cluster", "node", "files")?.max ?? Number.NaN,
    ],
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
