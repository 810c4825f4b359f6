/**
 * Measures the total run time of CLI commands, compared with bare Node.js. The commands are interleaved, so background noise affects them
 * equally.
 *
 * Usage: `node dist/bench/cli.js [rounds]`
 */

import { spawn, spawnSync } from "node:child_process";
import { once } from "node:events";
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { fileURLToPath } from "node:url";
import { Kron } from "../src/index.ts";
import { formatNumber, median, printTable, quantile } from "./support/stats.ts";

const program = fileURLToPath(new URL("../lib/kron.js", import.meta.url));
const timers = 1_000;

/** A preload module that writes the process's CPU time, in microseconds, to file descriptor 3 on exit. */
const cpuReporter = `data:text/javascript,${encodeURIComponent(`
  import { writeSync } from "node:fs";
  process.on("exit", () => {
    const { user, system } = process.cpuUsage();
    writeSync(3, String(user + system));
  });
`)}`;

interface Benchmark {
  readonly name: string;
  readonly args: readonly string[];
  readonly elapsedMs: number[];
  readonly cpuMs: number[];
}

function benchmark(name: string, ...args: string[]): Benchmark {
  return { name, args, elapsedMs: [], cpuMs: [] };
}

function run({ name, args, elapsedMs, cpuMs }: Benchmark): void {
  const startedAt = performance.now();
  const { status, output } = spawnSync(process.execPath, ["--import", cpuReporter, ...args], {
    encoding: "utf8",
    stdio: ["ignore", "pipe", "pipe", "pipe"],
    maxBuffer: 2 ** 26,
  });
  elapsedMs.push(performance.now() - startedAt);
  if (status !== 0) throw new Error(`${name} exited with ${status}: ${output[2]}`);
  cpuMs.push(Number(output[3]) / 1_000);
}

async function fill(dataDir: string): Promise<void> {
  const kron = new Kron({ dataDir });
  await kron.start();
  const scheduled = Array.from({ length: timers }, (_, i) => kron.schedule(`timer-${i}`, { every: "5h" }, () => i));
  await Promise.all(scheduled);
  await kron.shutdown();
}

async function main(): Promise<void> {
  const rounds = Number(process.argv[2] ?? 30);
  const root = mkdtempSync(join(tmpdir(), "kron-bench-"));
  const [closed, open] = [join(root, "closed"), join(root, "open")];
  await fill(closed);
  await fill(open);
  const runtime = spawn(process.execPath, [program, "runtime", "start", "--data-dir", open], {
    stdio: ["ignore", "ignore", "pipe"],
  });
  await once(runtime.stderr, "data");
  const commands = [
    benchmark("bare Node.js", "--eval", "0"),
    benchmark("`kron --version`", program, "--version"),
    benchmark("`kron --help`", program, "--help"),
    benchmark("`kron help timer add`", program, "help", "timer", "add"),
    benchmark('`kron explain "0 9 * * 1-5"`', program, "explain", "0 9 * * 1-5"),
    benchmark("`kron timer status`, offline", program, "timer", "status", "timer-7", "--data-dir", closed),
    benchmark("`kron timer status`, live", program, "timer", "status", "timer-7", "--data-dir", open),
    benchmark("`kron timer list`, offline", program, "timer", "list", "--data-dir", closed),
    benchmark("`kron timer list`, live", program, "timer", "list", "--data-dir", open),
  ];
  for (let round = 0; round < rounds; round++) for (const command of commands) run(command);
  runtime.kill();
  await once(runtime, "close");
  rmSync(root, { recursive: true });
  const bareMs = median(commands[0]?.elapsedMs ?? []);
  const rows = commands.map(({ name, elapsedMs, cpuMs }) => {
    const p50Ms = median(elapsedMs);
    return [
      name,
      formatNumber(p50Ms),
      formatNumber(quantile(elapsedMs, 0.9)),
      formatNumber(p50Ms - bareMs),
      formatNumber(median(cpuMs)),
    ];
  });
  const columns = ["ms", "p50", "p90", "over bare Node.js", "CPU"];
  printTable(`CLI commands with ${formatNumber(timers)} timers, ${rounds} rounds`, columns, rows);
}

await main();
