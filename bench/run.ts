/**
 * `npm run bench`: measures every workload, and writes bench/RESULTS.md, bench/TABLES.md, and the tables in the docs.
 *
 *     npm run bench -- [--quick] [--row id …] [--rounds N] [--against commit] [--render] [workload …]
 *
 * Samples are saved in bench/results.json after each workload, so you can rerun some workloads by name, or just
 * `--render` the report. The report says when and where each workload was measured.
 * `--quick` is a smoke test: it runs one small round, and writes to `.bench/` instead.
 * `--row kron` measures only that row, and `--rounds` changes how many times. They also write to `.bench/`.
 * `--against` measures Kron's rows in this checkout and in that commit, in paired rounds, and only prints the result.
 */

import { spawn } from "node:child_process";
import { once } from "node:events";
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { text } from "node:stream/consumers";
import { setTimeout as sleep } from "node:timers/promises";
import { parseArgs } from "node:util";
import { killOnExit } from "../scripts/harness/processes.ts";
import { repositoryPath } from "../scripts/harness/repository-path.ts";
import { canSlowSyncs, withSlowSyncs } from "./disk/slow-syncs.ts";
import { type Command, onSmallVolume } from "./disk/small-volume.ts";
import { buildCommit } from "./other-build.ts";
import { isPeerRow, preparePeer, runtimeOf } from "./peers/peers.ts";
import { Services } from "./peers/services.ts";
import { isHeadlineRow } from "./report/figures.ts";
import { formatMultiple, pairedMultiple } from "./report/pairs.ts";
import { writeReport } from "./report/report.ts";
import {
  describeCommit,
  describeMachine,
  loadResults,
  type RowResult,
  saveResults,
  type WorkloadResult,
} from "./report/results.ts";
import { printTable } from "./stats.ts";
import { type Context, headlineSampleCount, type Sample, sampleCount, type Workload } from "./workload.ts";
import { workload as backlog } from "./workloads/backlog.ts";
import { workload as batches } from "./workloads/batches.ts";
import { workload as capacity } from "./workloads/capacity.ts";
import { workload as children } from "./workloads/children.ts";
import { workload as distantDatabase } from "./workloads/distant-database.ts";
import { workload as erasure } from "./workloads/erasure.ts";
import { workload as failover } from "./workloads/failover.ts";
import { workload as health } from "./workloads/health.ts";
import { workload as httpDuringDrain } from "./workloads/http-during-drain.ts";
import { workload as idle } from "./workloads/idle.ts";
import { workload as importing } from "./workloads/import.ts";
import { workload as latency } from "./workloads/latency.ts";
import { workload as longRunning } from "./workloads/long-running.ts";
import { workload as ordered } from "./workloads/ordered.ts";
import { workload as payloadShapes } from "./workloads/payload-shapes.ts";
import { workload as payloads2Kb } from "./workloads/payloads-2kb.ts";
import { workload as payloads10Kb } from "./workloads/payloads-10kb.ts";
import { workload as pools } from "./workloads/pools.ts";
import { workload as priorities } from "./workloads/priorities.ts";
import { workload as producer } from "./workloads/producer.ts";
import { workload as queries } from "./workloads/queries.ts";
import { workload as rates } from "./workloads/rates.ts";
import { workload as restart } from "./workloads/restart.ts";
import { workload as routes } from "./workloads/routes.ts";
import { workload as slowDisk } from "./workloads/slow-disk.ts";
import { workload as startup } from "./workloads/startup.ts";
import { workload as steady } from "./workloads/steady.ts";
import { workload as steps } from "./workloads/steps.ts";
import { workload as takeover } from "./workloads/takeover.ts";
import { workload as targets } from "./workloads/targets.ts";
import { workload as upkeep } from "./workloads/upkeep.ts";
import { workload as webAndWorkers } from "./workloads/web-and-workers.ts";

const workloads = [
  steady,
  payloads2Kb,
  longRunning,
  payloads10Kb,
  payloadShapes,
  routes,
  pools,
  targets,
  slowDisk,
  latency,
  httpDuringDrain,
  capacity,
  restart,
  importing,
  startup,
  idle,
  failover,
  takeover,
  distantDatabase,
  ordered,
  priorities,
  batches,
  steps,
  children,
  backlog,
  webAndWorkers,
  producer,
  rates,
  health,
  erasure,
  upkeep,
  queries,
];

const { values: flags, positionals: names } = parseArgs({
  allowPositionals: true,
  options: {
    quick: { type: "boolean" },
    render: { type: "boolean" },
    row: { type: "string", multiple: true },
    rounds: { type: "string" },
    against: { type: "string" },
  },
});
const unknown = names.find((name) => !workloads.some((workload) => workload.name === name));
if (unknown !== undefined)
  throw new Error(`Unknown workload: ${unknown}. Choose from ${workloads.map(({ name }) => name).join(", ")}`);
const unknownRow = flags.row?.find((row) => !workloads.some(({ rows }) => row in rows));
if (unknownRow !== undefined) throw new Error(`Unknown row: ${unknownRow}`);
if (flags.rounds !== undefined && !/^[1-9]\d*$/.test(flags.rounds))
  throw new Error(`Expected a positive integer for --rounds, got ${flags.rounds}`);

/** Samples that run side by side are launched this far apart, so that each has the machine to itself while it starts. */
const staggerMs = 2_000;
/** Marks the other build's rows. */
const otherSuffix = " (other build)";
const otherRoot = flags.against === undefined ? undefined : buildCommit(flags.against);
const root = repositoryPath(flags.quick || flags.row || flags.rounds ? ".bench" : ".");
if (flags.render) writeReport(root, workloads, loadResults(root));
else await run(workloads.filter(({ name }) => names.length === 0 || names.includes(name)));

async function run(selected: readonly Workload[]): Promise<void> {
  const rowIds = new Set(selected.flatMap(selectedRowsOf));
  const installErrors = new Map([...rowIds].map((row) => [row, preparePeer(row)]));

  for (const workload of selected) {
    const { name, syncDelayMs } = workload;
    if (syncDelayMs !== undefined && !canSlowSyncs) {
      console.error(`Skipping ${name}, which requires Linux and a C compiler`);
      continue;
    }

    const startMs = performance.now();
    const start = () => runWorkload(workload, installErrors);
    const result = await (syncDelayMs === undefined ? start() : withSlowSyncs(syncDelayMs, start));
    console.log(`${name} took ${Math.round((performance.now() - startMs) / 1_000)} s`);
    if (otherRoot !== undefined) {
      printComparison(workload, result);
      continue;
    }

    const results = { workloads: { ...loadResults(root).workloads, [name]: result } };
    saveResults(root, results);
    writeReport(root, workloads, results);
  }

  if (otherRoot === undefined) console.log(`Wrote ${join(root, "bench/RESULTS.md")}`);
}

function printComparison(workload: Workload, { rows }: WorkloadResult): void {
  const lines = selectedRowsOf(workload).flatMap((row) =>
    Object.entries(workload.columns).flatMap(([id, column]) => {
      const multiple = pairedMultiple(rows[row], rows[row + otherSuffix], [id, column]);
      const title = [workload.rows[row], column.table, column.title].filter(Boolean).join(": ");
      return multiple === undefined ? [] : [[title, formatMultiple(multiple)]];
    }),
  );
  printTable(workload.title, ["", `Times better than ${flags.against}`], lines);
}

function selectedRowsOf({ rows }: Workload): string[] {
  const isSelected = (row: string): boolean => flags.row?.includes(row) ?? (otherRoot === undefined || !isPeerRow(row));
  return Object.keys(rows).filter(isSelected);
}

function roundCountOf(workload: Workload, row: string): number {
  if (flags.rounds !== undefined) return Number(flags.rounds);
  if (flags.quick) return 1;
  return otherRoot !== undefined || isHeadlineRow(workload, row) ? headlineSampleCount : sampleCount;
}

/** Each workload starts its own servers, so that they have the same sync delay as the app. */
async function runWorkload(
  workload: Workload,
  installErrors: ReadonlyMap<string, Error | undefined>,
): Promise<WorkloadResult> {
  const directory = mkdtempSync(join(tmpdir(), "kron-bench-"));
  const removeDirectory = () => rmSync(directory, { recursive: true, force: true });
  process.on("exit", removeDirectory);

  const [commit, machine] = [describeCommit(), describeMachine(directory)];
  const services = await Services.start(directory);
  try {
    const rows = await runRounds(workload, (row) => {
      if (installErrors.get(row)) throw installErrors.get(row);
      return measure(workload, row, services);
    });
    return { date: new Date().toISOString().slice(0, 10), commit, machine, rows };
  } finally {
    await services.stop();
    process.off("exit", removeDirectory);
    removeDirectory();
  }
}

/**
 * Measures every row once per round, so that a slow spell on the machine affects them all. Every other round goes
 * backward, so that no row always follows the same one. A row that fails isn't retried.
 */
async function runRounds(
  workload: Workload,
  measureRow: (row: string) => Promise<readonly Sample[]>,
): Promise<Record<string, RowResult>> {
  const rows: Record<string, RowResult> = Object.fromEntries(
    selectedRowsOf(workload)
      .flatMap((row) => (otherRoot === undefined ? row : [row, row + otherSuffix]))
      .map((row) => [row, { samples: [] }]),
  );
  const takeSamples = async (round: number, row: string, result: RowResult): Promise<void> => {
    const startMs = performance.now();
    try {
      const samples = await measureRow(row);
      result.samples.push(...samples);
      const durationMs = performance.now() - startMs;
      const values = JSON.stringify(samples, (_, value) => (Number.isFinite(value) ? +value.toPrecision(3) : value));
      console.log(`${workload.name} ${round} ${row} (${(durationMs / 1_000).toFixed(1)} s): ${values}`);
    } catch (error) {
      console.error(`${workload.name} ${round} ${row} FAILED: ${error}`);
      result.error = summarizeError(error);
      process.exitCode = 1;
    }
  };

  const measurements: Promise<void>[] = [];
  const lastRound = Math.max(...Object.keys(rows).map((row) => roundCountOf(workload, row)));
  for (let round = 1; round <= lastRound; round++) {
    for (const [row, result] of round % 2 === 1 ? Object.entries(rows) : Object.entries(rows).reverse()) {
      const roundCount = roundCountOf(workload, row);
      if (result.error !== undefined || round > roundCount || result.samples.length >= roundCount) continue;

      const measurement = takeSamples(round, row, result);
      measurements.push(measurement);
      await (workload.isMostlyIdle ? sleep(staggerMs) : measurement);
    }
  }

  await Promise.all(measurements);
  return rows;
}

async function measure(workload: Workload, row: string, services: Services): Promise<readonly Sample[]> {
  const storage = await (workload.isMostlyIdle ? services.addStorage() : services.reset());
  return measureInChild(workload, row, { ...storage, scale: flags.quick ? 0.1 : 1 });
}

async function measureInChild(workload: Workload, rowOfBuild: string, context: Context): Promise<readonly Sample[]> {
  const { name, volumeMb, timeoutSeconds = 360 } = workload;
  const row = rowOfBuild.replace(otherSuffix, "");
  const script = join((row !== rowOfBuild && otherRoot) || repositoryPath("."), "dist/bench/measure.js");
  const command: Command = [runtimeOf(row), "--expose-gc", script, name, row, JSON.stringify(context)];
  const [program, ...args] = volumeMb === undefined ? command : onSmallVolume(command, context.directory, volumeMb);

  const child = spawn(program, args, {
    // Loading extra certificates would count toward startup time and memory.
    env: { ...process.env, NODE_EXTRA_CA_CERTS: undefined },
    stdio: ["ignore", "pipe", "pipe"],
    detached: true,
    timeout: timeoutSeconds * 1_000,
    killSignal: "SIGKILL",
  });
  killOnExit(child);
  const output = Promise.all([text(child.stdout), text(child.stderr)]);
  const [code] = await once(child, "exit");
  killGroup(child.pid as number);
  const [stdout, stderr] = await output;
  if (child.killed) throw new Error(`Timed out after ${timeoutSeconds} s`);
  if (code !== 0) throw new Error(stderr.trim() || `Exited with ${code ?? child.signalCode}`);
  return JSON.parse(stdout.trim().split("\n").at(-1) ?? "");
}

/** Kills any replicas that a measurement left running. */
function killGroup(pid: number): void {
  try {
    process.kill(-pid, "SIGKILL");
  } catch (error) {
    if ((error as NodeJS.ErrnoException).code !== "ESRCH") throw error;
  }
}

/** Returns the line that names the error, without paths or URLs. */
function summarizeError(error: unknown): string {
  const lines = (error as Error).message.split("\n");
  const line = lines.find((candidate) => /^\w*error\b/i.test(candidate)) ?? lines[0] ?? "";
  return line.replace(/\S*\/\S+/g, "…").slice(0, 200);
}
