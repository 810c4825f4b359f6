/**
 * Measures durable runs of a no-op module, on one worker thread in this process and on one in a host process. The baseline is a raw echo
 * over a Unix socket, like the one a host uses. Also measures dispatch latency in an idle runtime.
 *
 * Usage: `node dist/bench/pool.js [seconds] [rounds]`
 */

import { type ChildProcess, spawn } from "node:child_process";
import { mkdtempSync, readFileSync, rmSync, statSync, writeFileSync } from "node:fs";
import { connect, type Socket } from "node:net";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { Kron } from "../src/index.ts";
import { formatNumber, median, printTable, quantile } from "./support/stats.ts";

const seconds = Number(process.argv[2] ?? 3);
const rounds = Number(process.argv[3] ?? 3);
const inFlight = 4_096;
/** The timers are always due. */
const timerCounts = [5_000, 20_000];
const sampleCount = 200;
/** Roughly what a runtime and a host exchange per run: the attempt and its result. */
const bytesPerRun = 200;

const directory = mkdtempSync(join(tmpdir(), "kron-bench-"));
/** The module appends a byte to this file every `runsPerByte` runs. An event listener would cost as much as the run itself. */
const countPath = join(directory, "count");
const runsPerByte = 256;
writeFileSync(countPath, "");
writeFileSync(
  join(directory, "none.mjs"),
  `import { openSync, writeSync } from "node:fs";
   const file = openSync(${JSON.stringify(countPath)}, "a");
   let count = 0;
   export default () => void (++count % ${runsPerByte} === 0 && writeSync(file, "."));
   export const pid = () => process.pid;`,
);
writeFileSync(join(directory, "clock.mjs"), "export default () => Number(process.hrtime.bigint()) / 1e6;\n");

/** Where the module runs. Undefined runs a callback instead, for comparison. */
type Isolate = "thread" | "process" | undefined;

let directories = 0;

async function withKron<T>(concurrency: number, body: (kron: Kron) => Promise<T>): Promise<T> {
  directories += 1;
  const dataDir = join(directory, `d${directories}`);
  const kron = new Kron({ dataDir, concurrency, threads: 1, baseDir: directory });
  await kron.start();
  try {
    return await body(kron);
  } finally {
    await kron.shutdown({ drain: 2_000 });
    rmSync(dataDir, { recursive: true });
  }
}

/** One round's throughput, and the CPU time per run in this process and in the host. */
interface Rate {
  readonly runsPerSecond: number;
  readonly runtimeUs: number;
  readonly hostUs: number;
}

/** Measures throughput with every slot busy. */
function rate(isolate: Isolate, timers: number): Promise<Rate> {
  return withKron(inFlight, async (kron) => {
    let calls = 0;
    const runsSoFar = (): number => (isolate === undefined ? calls : statSync(countPath).size * runsPerByte);
    const work = isolate === undefined ? { fn: () => void calls++ } : { module: "none.mjs", isolate };
    const scheduled = [];
    for (let n = 0; n < timers; n++) scheduled.push(kron.schedule(`timer-${n}`, { every: 10, ...work }));
    await Promise.all(scheduled);
    const host = isolate === "process" ? await hostPid(kron) : undefined;
    await wait(2_000);
    const before = runsSoFar();
    const cpuBefore = process.cpuUsage();
    const hostBefore = cpuUs(host);
    const startMs = performance.now();
    await wait(seconds * 1_000);
    const tookMs = performance.now() - startMs;
    const { user, system } = process.cpuUsage(cpuBefore);
    const tookHostUs = cpuUs(host) - hostBefore;
    const runs = runsSoFar() - before;
    return { runsPerSecond: (runs * 1_000) / tookMs, runtimeUs: (user + system) / runs, hostUs: tookHostUs / runs };
  });
}

/** Gets the host's PID by running the module's `pid` export. */
async function hostPid(kron: Kron): Promise<number> {
  await kron.schedule("pid", { after: 0, module: "none.mjs", export: "pid", isolate: "process" });
  for (;;) {
    const [entry] = await kron.history("pid");
    if (entry !== undefined) return Number(entry.result);
    await wait(20);
  }
}

/** Returns another process's CPU time in microseconds, or 0 if it's unavailable. */
function cpuUs(pid: number | undefined): number {
  if (pid === undefined || process.platform !== "linux") return 0;
  const fields = readFileSync(`/proc/${pid}/stat`, "utf8").split(") ")[1]?.split(" ") ?? [];
  return (Number(fields[11]) + Number(fields[12])) * 10_000;
}

/** Returns the milliseconds from each attempt's durable start until the module's function is called. Attempts run sequentially. */
function dispatchMs(isolate: "thread" | "process"): Promise<number[]> {
  return withKron(1, async (kron) => {
    const delays: number[] = [];
    let startedMs = 0;
    let onSucceeded: () => void = () => undefined;
    kron.on("run", (event) => {
      if (event.type === "RUN_STARTED") startedMs = Number(process.hrtime.bigint()) / 1e6;
      if (event.type === "RUN_SUCCEEDED") onSucceeded();
    });
    await kron.schedule("timer", { every: "1d", module: "clock.mjs", isolate });
    for (let n = 0; n < sampleCount; n++) {
      const succeeded = new Promise<void>((resolve) => {
        onSucceeded = resolve;
      });
      await kron.trigger("timer");
      await succeeded;
      const [entry] = await kron.history("timer", { limit: 1 });
      // Skip the first runs, which include starting the thread and loading the module.
      if (n >= 10) delays.push(Number(entry?.result) - startedMs);
      await wait(10);
    }
    return delays;
  });
}

const echoScript = "require('node:net').createServer((s) => s.pipe(s)).listen(process.argv[1])";

/** Returns the equivalent runs per second through an echo process, with the same amount of data in flight. */
async function echo(): Promise<number> {
  directories += 1;
  const path = join(directory, `echo-${directories}`);
  const child = spawn(process.execPath, ["-e", echoScript, path], { stdio: "ignore" });
  const socket = await connected(path, child);
  let bytes = 0;
  const batch = new Uint8Array((bytesPerRun * inFlight) / 8);
  socket.on("data", (chunk: Uint8Array) => {
    const batches = Math.floor((bytes + chunk.length) / batch.length) - Math.floor(bytes / batch.length);
    bytes += chunk.length;
    for (let n = 0; n < batches; n++) socket.write(batch);
  });
  for (let n = 0; n < 8; n++) socket.write(batch);
  await wait(500);
  const before = bytes;
  const startMs = performance.now();
  await wait(seconds * 1_000);
  const perSecond = ((bytes - before) * 1_000) / (performance.now() - startMs) / bytesPerRun;
  socket.destroy();
  child.kill();
  return perSecond;
}

async function connected(path: string, child: ChildProcess): Promise<Socket> {
  while (child.exitCode === null) {
    const socket = connect(path);
    const isConnected = await new Promise<boolean>((resolve) => {
      socket.once("connect", () => resolve(true)).once("error", () => resolve(false));
    });
    if (isConnected) return socket;
    await wait(20);
  }
  throw new Error("The echo server failed to start");
}

function wait(ms: number): Promise<void> {
  return new Promise((resolve) => setTimeout(resolve, ms));
}

async function medianRow(name: string, isolate: Isolate, timers: number): Promise<string[]> {
  const results: Rate[] = [];
  for (let round = 0; round < rounds; round++) results.push(await rate(isolate, timers));
  const of = (field: keyof Rate): number => median(results.map((result) => result[field]));
  const host = isolate === "process" ? formatNumber(of("hostUs"), 1) : "";
  return [name, formatNumber(timers), formatNumber(of("runsPerSecond")), formatNumber(of("runtimeUs"), 1), host];
}

const echoes: number[] = [];
for (let round = 0; round < rounds; round++) echoes.push(await echo());
const rateRows: string[][] = [];
for (const timers of timerCounts) {
  rateRows.push(await medianRow("callback", undefined, timers));
  rateRows.push(await medianRow("thread in this process", "thread", timers));
  rateRows.push(await medianRow("thread in a host process", "process", timers));
}
rateRows.push([`Unix socket echo, ${bytesPerRun} bytes/run`, "", formatNumber(median(echoes)), "", ""]);
printTable(
  `Durable runs of a no-op module, ${formatNumber(inFlight)} in flight`,
  ["runs in", "timers", "runs/s", "runtime CPU, µs/run", "host CPU, µs/run"],
  rateRows,
);
const rows: string[][] = [];
for (const isolate of ["thread", "process"] as const) {
  const delays = await dispatchMs(isolate);
  rows.push([isolate, `${formatNumber(quantile(delays, 0.5), 2)} ms`, `${formatNumber(quantile(delays, 0.99), 2)} ms`]);
}
printTable("Dispatch latency, from the durable start to the module", ["isolate", "p50", "p99"], rows);
rmSync(directory, { recursive: true });
