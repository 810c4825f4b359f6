/**
 * Measures the dashboard with a very large dataset: each screen's first render in Chromium, query latency, the longest
 * event loop stall, and a saturated runtime's throughput with and without a screen open.
 *
 * Usage: `node dist/bench/ui.js [timers] [runs] [pairs] [directory]`. The defaults, 1,000,000 timers and 10,000,000
 * runs, take several minutes. If you pass a directory, it's filled once and reused.
 *
 * All the runs finish within those minutes, which is the worst case for every screen, and 1% of them are dead. Each
 * first render and first query uses a fresh process and page, so nothing is cached or JIT-compiled.
 */

import { fork } from "node:child_process";
import { once } from "node:events";
import { existsSync, mkdtempSync, rmSync } from "node:fs";
import { createServer } from "node:http";
import type { AddressInfo } from "node:net";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { monitorEventLoopDelay } from "node:perf_hooks";
import { setTimeout as wait } from "node:timers/promises";
import { chromiumPath, startChromium } from "../scripts/harness/chromium.ts";
import { Kron } from "../src/index.ts";
import { dashboard } from "../src/ui.ts";
import { formatNumber, median, printTable } from "./stats.ts";

const [timers = 1_000_000, runs = 10_000_000, pairs = 5] = process.argv.slice(2, 5).map(Number);
const busyTimerIds = Array.from({ length: 2_000 }, (_, n) => `busy:${n}`);
/** Maps each screen's route to its operation. */
const screens = { overview: "overview", timeline: "timeline", timers: "timer.table", failures: "failure.list" };
const sliceMs = 5_000;

/** The child process's response to every command. */
interface Stats {
  readonly port: number;
  readonly count: number;
  readonly atMs: number;
  /** The longest event loop delay since the previous command. */
  readonly maxStallMs: number;
}

let count = 0;

async function start(dataDir: string): Promise<Kron> {
  const noop = (): void => undefined;
  const logger = { debug: noop, info: noop, warn: noop, error: noop };
  const kron = new Kron({ dataDir, logger, concurrency: 4_096, durability: "everysec", history: { size: 2 ** 33 } });
  kron.task("work", { retry: false }, () => {
    if (++count % 100 === 0) throw new Error(`Unknown order: ${count}`);
  });
  await kron.start();
  return kron;
}

async function fill(dataDir: string): Promise<void> {
  const kron = await start(dataDir);
  for (let first = 0; first < timers; first += 10_000) {
    const numbers = Array.from({ length: Math.min(10_000, timers - first) }, (_, i) => first + i);
    const schedule = (n: number) =>
      n % 2 === 0
        ? kron.schedule(`sync:${n}`, { every: "5h", task: "work" })
        : kron.schedule(`renew:${n}`, { cron: `${n % 60} 3 1 * *`, task: "work" });
    await Promise.all(numbers.map(schedule));
  }
  await Promise.all(busyTimerIds.map((id) => kron.schedule(id, { every: "10ms", task: "work" })));
  while (count < runs) await wait(100);
  await Promise.all(busyTimerIds.map((id) => kron.timers.pause(id)));
  await kron.checkpoint();
  await kron.shutdown();
}

async function serve(dataDir: string): Promise<void> {
  const kron = await start(dataDir);
  const handler = dashboard(kron, { authorize: () => true });
  const server = createServer((request, response) => void handler(request, response)).listen(0, "127.0.0.1");
  await once(server, "listening");
  const loopDelay = monitorEventLoopDelay({ resolution: 1 });
  loopDelay.enable();
  const report = (): void => {
    const { port } = server.address() as AddressInfo;
    process.send?.({ port, count, atMs: performance.now(), maxStallMs: loopDelay.max / 1e6 } satisfies Stats);
    loopDelay.reset();
  };
  process.on("message", async (command) => {
    if (command === "resume" || command === "pause") await kron.timers[`${command}Many`]({ ids: busyTimerIds });
    report();
  });
  process.on("disconnect", () => void kron.shutdown().then(() => process.exit(0)));
  report();
}

/** A child process that serves the dashboard. */
interface DashboardProcess {
  readonly url: string;
  command(action: "stats" | "resume" | "pause"): Promise<Stats>;
  query(name: string): Promise<{ readonly durationMs: number; readonly isComplete: boolean }>;
}

async function withRuntime<Result>(
  dataDir: string,
  use: (served: DashboardProcess) => Promise<Result>,
): Promise<Result> {
  const child = fork(new URL(import.meta.url), { env: { ...process.env, KRON_BENCH_RUNTIME: dataDir } });
  const [{ port }] = (await once(child, "message")) as [Stats];
  const url = `http://127.0.0.1:${port}/`;
  const result = await use({
    url,
    async command(action) {
      child.send(action);
      return (await once(child, "message"))[0];
    },
    async query(name) {
      const fromMs = performance.now();
      const body = JSON.stringify(name === screens.timers ? { sort: "attention", summary: true, lastRuns: true } : {});
      const response = await fetch(`${url}?call=${name}`, { method: "POST", headers: { "x-kron": "1" }, body });
      if (!response.ok) throw new Error(`${name} failed: ${await response.text()}`);
      const { isComplete } = (await response.json()) as { readonly isComplete: boolean };
      return { durationMs: performance.now() - fromMs, isComplete };
    },
  });
  child.disconnect();
  await once(child, "exit");
  return result;
}

/** Runs in the page. Records the time from navigation until the first frame with content has been painted. */
const watchFirstRender = `window.firstRenderMs = new Promise((resolve) => new MutationObserver((_, observer) => {
  if (document.querySelector("main:not([aria-busy=true]) h1") === null) return;
  observer.disconnect();
  requestAnimationFrame(() => setTimeout(() => resolve(performance.now())));
}).observe(document, { childList: true, subtree: true, attributes: true }))`;

async function measureFirstRenders(dataDir: string): Promise<void> {
  const browser = await startChromium();
  const rows = [];
  for (const screen of Object.keys(screens)) {
    const page = await browser.newPage({ viewport: { width: 1_440, height: 900 } });
    await page.addInitScript(watchFirstRender);
    const durationMs = await withRuntime(dataDir, async ({ url }) => {
      await page.goto(`${url}#/${screen}`);
      return page.evaluate<number>("firstRenderMs").finally(() => page.close());
    });
    rows.push([screen, formatNumber(durationMs)]);
  }
  await browser.close();
  printTable("Time to first render in Chromium", ["screen", "ms"], rows);
}

async function measureQueries(name: string, { command, query }: DashboardProcess): Promise<string[]> {
  await command("stats");
  const responses = [await query(name)];
  while (responses.at(-1)?.isComplete === false) responses.push(await query(name));
  const completeMs = responses.reduce((sum, { durationMs }) => sum + durationMs, 0);
  const again = await query(name);
  const { maxStallMs } = await command("stats");
  return [
    name,
    ...[responses[0]?.durationMs ?? 0, completeMs, responses.length, again.durationMs, maxStallMs].map((n) =>
      formatNumber(n),
    ),
  ];
}

async function measureThroughput({ command, query }: DashboardProcess): Promise<void> {
  await command("resume");
  const runsPerSecond = async (screen?: string): Promise<number> => {
    // Leave out the first query, which scans all timers.
    if (screen !== undefined) await query(screen);
    const before = await command("stats");
    for (const endMs = performance.now() + sliceMs; performance.now() < endMs; await wait(1_000)) {
      if (screen !== undefined) await query(screen);
    }
    const after = await command("stats");
    return ((after.count - before.count) / (after.atMs - before.atMs)) * 1_000;
  };
  const rows = [];
  for (const screen of [screens.overview, screens.timeline]) {
    const all: (readonly [number, number])[] = [];
    while (all.length < pairs) all.push([await runsPerSecond(), await runsPerSecond(screen)]);
    const [without, open] = [median(all.map(([rate]) => rate)), median(all.map(([, rate]) => rate))];
    rows.push([screen, formatNumber(without), formatNumber(open), formatNumber((100 * open) / without)]);
  }
  await command("pause");
  printTable("Throughput of a saturated runtime, runs/s", ["screen", "closed", "open", "%"], rows);
}

async function measure(dataDir: string): Promise<void> {
  if (!existsSync(dataDir)) await fill(dataDir);
  if (chromiumPath === undefined) console.log("Skipping render times: Chromium isn't installed.");
  else await measureFirstRenders(dataDir);
  const rows = [];
  for (const name of Object.values(screens))
    rows.push(await withRuntime(dataDir, (served) => measureQueries(name, served)));
  const columns = ["screen", "first response ms", "complete ms", "requests", "cached ms", "longest stall ms"];
  printTable(`${formatNumber(timers)} timers, ${formatNumber(runs)} finished runs`, columns, rows);
  if (pairs > 0) await withRuntime(dataDir, measureThroughput);
}

const { KRON_BENCH_RUNTIME: childDataDir } = process.env;
if (childDataDir === undefined) {
  const directory = mkdtempSync(join(tmpdir(), "kron-bench-"));
  process.on("exit", () => rmSync(directory, { recursive: true }));
  await measure(process.argv[5] ?? join(directory, "data"));
} else await serve(childDataDir);
