/**
 * Injects random faults into clusters of real processes, with a new cluster for each round:
 *
 *     npm run cluster -- [--rounds N | --minutes N] [--seed N] [--faults N] [--machines | --embedded]
 *
 * With `--embedded`, the nodes are apps with `new Kron({ cluster })` instead of servers.
 *
 * With `--machines`, each node gets its own network namespace and interface, so faults cause real packet loss.
 *
 * Each round prints its seed. A seed doesn't replay a round exactly, so a failure may take several tries to reproduce.
 */

import { parseArgs } from "node:util";
import { PayloadFileWatch } from "../support/payload-load.ts";
import { Seeded } from "../support/seeded.ts";
import { ClusterLab } from "./cluster-lab.ts";
import { embeddedFaults, wrongClockSkipReason } from "./embedded-faults.ts";
import { EmbeddedLab } from "./embedded-lab.ts";
import { faults } from "./faults.ts";
import { machineFaults } from "./machine-faults.ts";
import { MachineNetwork } from "./machine-network.ts";
import { ProxyNetwork } from "./proxy-network.ts";

const { values } = parseArgs({
  options: {
    rounds: { type: "string", default: "10" },
    minutes: { type: "string" },
    seed: { type: "string", default: String(Math.floor(Math.random() * 2 ** 30)) },
    faults: { type: "string", default: "6" },
    machines: { type: "boolean", default: false },
    embedded: { type: "boolean", default: false },
  },
});
const [rounds, seed, count] = [Number(values.rounds), Number(values.seed), Number(values.faults)];
if (![rounds, count].every((value) => Number.isSafeInteger(value) && value > 0) || !Number.isSafeInteger(seed)) {
  throw new Error("--rounds and --faults must be positive integers, and --seed must be an integer");
}
const minutes = values.minutes === undefined ? undefined : Number(values.minutes);
if (minutes !== undefined && !(minutes > 0)) throw new Error("--minutes must be a positive number");

if (values.machines && values.embedded) throw new Error("Pass either --machines or --embedded, not both");

if (values.machines) {
  // Importing this module restarts the process in its own network namespace.
  const { networkSkipReason } = await import("../support/private-network.ts");
  if (networkSkipReason !== undefined) throw new Error(`Cannot use --machines here: ${networkSkipReason}`);
}

console.log(`seed ${seed}, ${minutes === undefined ? rounds : `${minutes} minutes of`} rounds of ${count} faults`);
const totals = new Map<string, number>();
for (let round = 0; minutes === undefined ? round < rounds : performance.now() < minutes * 60_000; round += 1) {
  const counts = await (values.embedded ? runEmbeddedRound : runRound)(seed + round);
  for (const [label, number] of counts) totals.set(label, (totals.get(label) ?? 0) + number);
}
const missing = [...totals].filter(([, number]) => number === 0).map(([label]) => `no ${label}`);
const summary = [...totals].map(([label, number]) => `${number} ${label}`).join(", ");
console.log(`${summary}, in ${Math.round(performance.now() / 1_000)} s`);
console.log(missing.length === 0 ? "no problems found" : `FAILED: the workload was too light: ${missing.join(", ")}`);
if (missing.length > 0) process.exitCode = 1;

/** Injects a round's faults while the nodes keep checkpointing, and counts the erasures and payload files. */
async function injectFaults(nodes: readonly { readonly dataDir: string }[], injectOne: () => Promise<void>) {
  const directories = nodes.map(({ dataDir }) => dataDir);
  const watch = new PayloadFileWatch();
  await watch.whileCompacting(directories, async () => {
    for (let remaining = count; remaining > 0; remaining -= 1) {
      await injectOne();
      await watch.look(directories);
    }
  });

  const { payloadFilesWritten, payloadFilesDeleted } = watch.counts;
  return {
    "payload files written": payloadFilesWritten,
    "payload files deleted": payloadFilesDeleted,
    erasures: watch.erasureCount,
  };
}

/** Like `runRound`, for an embedded cluster. */
async function runEmbeddedRound(roundSeed: number): Promise<[label: string, number: number][]> {
  const random = new Seeded(roundSeed);
  const network = new ProxyNetwork();
  const available = Object.entries(embeddedFaults).filter(
    ([name]) => name !== "wrongClock" || wrongClockSkipReason === undefined,
  );
  const injected: string[] = [];
  // With a small journal, a node that was down needs a snapshot to catch up.
  const options = random.chance(0.5) ? { segmentSize: "64KiB", checkpoint: { size: "64KiB" } } : {};
  const lab = await EmbeddedLab.start(
    { ...options, profile: random.pick(["standard", "edge"] as const) },
    network,
    roundSeed,
  );
  try {
    const workload = await lab.withLogsOnFailure(async () => {
      await lab.startLoad();
      const payloadFiles = await injectFaults(lab.apps, async () => {
        const [name, inject] = random.pick(available);
        injected.push(name);
        await inject(lab, random, network);
        await lab.waitUntilHealthy();
      });
      return { ...(await lab.stopAndVerify()), ...payloadFiles };
    });
    console.log(
      `seed ${roundSeed}: ${workload.jobs} jobs, ${workload.occurrences} occurrences, ${injected.join(", ")}`,
    );
    return Object.entries({ faults: count, ...workload });
  } catch (error) {
    console.log(
      `FAILED: npm run cluster -- --rounds 1 --seed ${roundSeed} --faults ${count} --embedded\n${injected.join("\n")}`,
    );
    throw error;
  }
}

/** Runs one round on a new cluster, and returns its workload counts by name. */
async function runRound(roundSeed: number): Promise<[label: string, number: number][]> {
  const startedMs = performance.now();
  const random = new Seeded(roundSeed);
  const nodes = random.pick([3, 3, 5]);
  const injected: string[] = [];
  const syncMs = random.pick([0, 0, 20]);
  const machineNetwork = values.machines ? new MachineNetwork() : undefined;
  const { slowLink, ...commonFaults } = faults;
  const availableFaults = Object.entries({
    ...commonFaults,
    ...(machineNetwork === undefined ? { slowLink } : machineFaults(machineNetwork)),
  });
  const lab = await ClusterLab.start(nodes, random, syncMs, machineNetwork ?? new ProxyNetwork());
  try {
    const workload = await lab.withLogsOnFailure(async () => {
      await lab.startPayloadLoad();
      const payloadFiles = await injectFaults(lab.nodes, async () => {
        const [name, inject] = random.pick(availableFaults);
        injected.push(name);
        await inject(lab);
      });
      return { ...(await lab.stopAndVerify()), ...payloadFiles };
    });
    const counts = Object.entries(workload);
    const seconds = Math.round((performance.now() - startedMs) / 1_000);
    console.log(
      `seed ${roundSeed}: ${nodes} nodes${syncMs > 0 ? " on slow disks" : ""}, ${counts.map(([label, number]) => `${number} ${label}`).join(", ")}, in ${seconds} s`,
    );
    return counts;
  } catch (error) {
    console.log(
      `FAILED: npm run cluster -- --rounds 1 --seed ${roundSeed} --faults ${count}${values.machines ? " --machines" : ""}\n${injected.join("\n")}`,
    );
    throw error;
  } finally {
    await lab.close();
    machineNetwork?.close();
  }
}
