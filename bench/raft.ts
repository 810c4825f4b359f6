/**
 * Compares the throughput and commit latency of a three-process Raft log with a standalone journal.
 *
 * Unlike real nodes, these share one disk and the CPUs. To approximate separate disks, we also measure latency with simulated syncs.
 *
 *   node dist/bench/raft.js [directory]        default: .bench in the working directory
 */

import { rmSync } from "node:fs";
import { join, resolve } from "node:path";
import type { Log } from "../src/ports.ts";
import { BareReplication } from "./support/bare-replication.ts";
import { type Counter, entryOf, ThreeNodes, TimedLog } from "./support/raft-nodes.ts";
import { formatNumber, median } from "./support/stats.ts";

const rounds = 3;
const runMs = 1_000;
const callerCounts = [16, 256, 4_096];
/** Latency is measured in short interleaved rounds, so background noise affects every variant equally. */
const latencyRounds = 15;
const samplesPerRound = 60;
/** Typical sync times on boards and small computers. */
const simulatedSyncMs = [1, 3, 10];

/** Returns entries per second with `callers` entries always in flight. */
async function throughput(log: Log, sink: Counter, callers: number): Promise<number> {
  let number = 0;
  let committed = 0;
  const startedMs = performance.now();
  await new Promise<void>((done) => {
    sink.onSettled = (count) => {
      committed += count;
      const isOver = performance.now() - startedMs >= runMs;
      if (!isOver) for (let left = count; left > 0; left -= 1) log.propose(entryOf(number++));
      else if (committed === number) done();
    };
    for (; number < callers; number += 1) log.propose(entryOf(number));
  });
  return (committed * 1_000) / (performance.now() - startedMs);
}

async function compareThroughput(nodes: ThreeNodes, standalone: TimedLog): Promise<void> {
  const perSecond = (value: number): string => formatNumber(value).padStart(9);
  console.log("entries/s          3 nodes   journal only  CPU per entry, all nodes");
  for (const callers of callerCounts) {
    const [clusterRates, standaloneRates]: [number[], number[]] = [[], []];
    const costs: number[] = [];
    for (let round = 0; round < rounds; round += 1) {
      const [usBefore, entriesBefore] = [await nodes.cpuUs(), nodes.commitIndex];
      clusterRates.push(await throughput(nodes.leader.log, nodes.leader.sink, callers));
      const entries = nodes.commitIndex - entriesBefore;
      costs.push(((await nodes.cpuUs()) - usBefore) / entries);
      standaloneRates.push(await throughput(standalone.log, standalone.sink, callers));
    }
    const rates = `${perSecond(median(clusterRates))}      ${perSecond(median(standaloneRates))}`;
    console.log(`${callers.toString().padStart(5)} callers   ${rates}   ${median(costs).toFixed(1)} µs`);
  }
}

/** Returns the median latency of sequential calls to `append`, in milliseconds. */
async function latency(append: () => Promise<void>): Promise<number> {
  const times: number[] = [];
  for (let count = 0; count < samplesPerRound; count += 1) {
    const startedMs = performance.now();
    await append();
    times.push(performance.now() - startedMs);
  }
  return median(times);
}

/** Prints each variant's latency, and its ratio to the last variant. */
async function compareLatency(variants: Record<string, () => Promise<void>>): Promise<void> {
  const names = Object.keys(variants);
  const times: number[][] = names.map(() => []);
  for (let turn = 0; turn <= latencyRounds; turn += 1) {
    for (const [index, append] of Object.values(variants).entries()) {
      const tookMs = await latency(append);
      // The first round is a warm-up.
      if (turn > 0) times[index]?.push(tookMs);
    }
  }
  const last = times.at(-1) ?? [];
  for (const [index, samples] of times.entries()) {
    const ratio = median(samples.map((tookMs, turn) => tookMs / (last[turn] ?? Number.NaN)));
    console.log(
      `  ${names[index]?.padEnd(20)} ${median(samples).toFixed(2).padStart(6)} ms  ${ratio.toFixed(1)} times`,
    );
  }
}

async function main(): Promise<void> {
  const root = join(resolve(process.argv[2] ?? ".bench"), "raft");
  rmSync(root, { recursive: true, force: true });
  const nodes = await ThreeNodes.start(join(root, "nodes"));
  const standalone = await TimedLog.openStandalone(join(root, "alone"));
  await compareThroughput(nodes, standalone);
  const bare = await BareReplication.open(join(root, "bare"));
  console.log("\ncommit latency p50, shared disk");
  await compareLatency({
    "three nodes": () => nodes.leader.commitOne(),
    "three bare processes": () => bare.append(),
    "journal only": () => standalone.commitOne(),
  });
  bare.close();
  nodes.close();
  for (const syncMs of simulatedSyncMs) {
    const separateNodes = await ThreeNodes.start(join(root, `nodes-${syncMs}`), syncMs);
    const separateJournal = await TimedLog.openStandalone(join(root, `alone-${syncMs}`), syncMs);
    console.log(`commit latency p50, separate disks with a simulated ${syncMs} ms sync`);
    await compareLatency({
      "three nodes": () => separateNodes.leader.commitOne(),
      "journal only": () => separateJournal.commitOne(),
    });
    separateNodes.close();
  }
  process.exit(0);
}

await main();
