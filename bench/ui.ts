/**
 * What the dashboard costs with very many timers and runs: the first answer of each screen, later ones, the longest turn of the runtime
 * meanwhile, and what a runtime at full speed gets done with an open screen and without, in turns.
 *
 * `node dist/bench/ui.js [timers] [runs] [pairs]`; 1,000,000 and 10,000,000 take some minutes. All runs end in these minutes, which is the
 * worst case for each screen. One in a hundred is dead.
 */

import { fork } from "node:child_process";
import { once } from "node:events";
import { mkdtempSync, rmSync } from "node:fs";
import { createServer } from "node:http";
import type { AddressInfo } from "node:net";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { monitorEventLoopDelay } from "node:perf_hooks";
import { setTimeout as wait } from "node:timers/promises";
import { Kron } from "../src/index.ts";
import { dashboard } from "../src/ui.ts";
import { median, printTable, show } from "./support/figures.ts";

const [timers = 1_000_000, runs = 10_000_000, pairs = 5] = process.argv.slice(2).map(Number);
const busyTimers = 2_000;
const screens = ["overview", "timeline", "timer.table", "failure.list"];
const sliceMs = 5_000;

/** What the runtime says after each order. */
interface Figures {
  readonly port: number;
  readonly count: number;
  readonly atMs: number;
  /** Since the order before. */
  readonly turnMsMax: number;
}

async function runtime(dataDir: string): Promise<void> {
  const silent = (): void => undefined;
  const logger = { debug: silent, info: silent, warn: silent, error: silent };
  const kron = new Kron({ dataDir, logger, concurrency: 4_096, durability: "everysec", history: { size: 2 ** 33 } });
  let count = 0;
  const work = (): void => {
    if (++count % 100 === 0) throw new Error(`Order ${count} is not known`);
  };
  await kron.start();
  for (let first = 0; first < timers; first += 10_000) {
    const numbers = Array.from({ length: Math.min(10_000, timers - first) }, (_, at) => first + at);
    const optionsOf = (n: number) => (n % 2 === 0 ? { every: "5h" } : { cron: `${n % 60} 3 1 * *` });
    await Promise.all(numbers.map((n) => kron.schedule(`${n % 2 === 0 ? "sync" : "renew"}:${n}`, optionsOf(n), work)));
  }
  const busy = Array.from({ length: busyTimers }, (_, n) => `busy:${n}`);
  await Promise.all(busy.map((id) => kron.schedule(id, { every: "10ms", retry: false }, work)));
  while (count < runs) await wait(100);
  await Promise.all(busy.map((id) => kron.pause(id)));
  await kron.checkpoint();
  const handler = dashboard(kron, { authorize: () => true });
  const server = createServer((request, response) => void handler(request, response)).listen(0, "127.0.0.1");
  await once(server, "listening");
  const turns = monitorEventLoopDelay({ resolution: 1 });
  turns.enable();
  const report = (): void => {
    const { port } = server.address() as AddressInfo;
    process.send?.({ port, count, atMs: performance.now(), turnMsMax: turns.max / 1e6 } satisfies Figures);
    turns.reset();
  };
  process.on(
    "message",
    (order) => void (order === "busy" ? Promise.all(busy.map((id) => kron.resume(id))).then(report) : report()),
  );
  process.on("disconnect", () => process.exit(0));
  report();
}

async function measure(dataDir: string): Promise<void> {
  const child = fork(new URL(import.meta.url), process.argv.slice(2), {
    env: { ...process.env, KRON_BENCH_RUNTIME: dataDir },
  });
  const order = async (what: string): Promise<Figures> => {
    child.send(what);
    return (await once(child, "message"))[0];
  };
  const [{ port }] = (await once(child, "message")) as [Figures];
  const ask = async (name: string): Promise<{ readonly tookMs: number; readonly isWhole: boolean }> => {
    const fromMs = performance.now();
    const response = await fetch(`http://127.0.0.1:${port}/?call=${name}`, {
      method: "POST",
      headers: { "x-kron": "1" },
    });
    if (!response.ok) throw new Error(`Expected ${name} to be answered, got ${await response.text()}`);
    const { isWhole = true } = (await response.json()) as { readonly isWhole?: boolean };
    return { tookMs: performance.now() - fromMs, isWhole };
  };
  await ask("pulse");
  const rows = [];
  for (const name of screens) {
    await order("figures");
    const answers = [await ask(name)];
    while (answers.at(-1)?.isWhole === false) answers.push(await ask(name));
    const wholeMs = answers.reduce((sum, { tookMs }) => sum + tookMs, 0);
    const again = await ask(name);
    const { turnMsMax } = await order("figures");
    rows.push([
      name,
      ...[answers[0]?.tookMs ?? 0, wholeMs, answers.length, again.tookMs, turnMsMax].map((n) => show(n)),
    ]);
  }
  const heads = ["screen", "first answer ms", "all counted ms", "requests", "again ms", "longest turn ms"];
  printTable(`${show(timers)} timers, ${show(runs)} finished runs`, heads, rows);

  await order("busy");
  const runsPerSecond = async (screen?: string): Promise<number> => {
    // The first answer walks over all timers.
    if (screen !== undefined) await ask(screen);
    const before = await order("figures");
    for (const endMs = performance.now() + sliceMs; performance.now() < endMs; await wait(1_000)) {
      if (screen !== undefined) await ask(screen);
    }
    const after = await order("figures");
    return ((after.count - before.count) / (after.atMs - before.atMs)) * 1_000;
  };
  const paces = [];
  for (const screen of pairs === 0 ? [] : screens.slice(0, 2)) {
    const all: (readonly [number, number])[] = [];
    while (all.length < pairs) all.push([await runsPerSecond(), await runsPerSecond(screen)]);
    const [without, open] = [median(all.map(([one]) => one)), median(all.map(([, other]) => other))];
    paces.push([screen, show(without), show(open), show((100 * open) / without)]);
  }
  printTable("Runs a second at full speed", ["screen", "without", "with it open", "%"], paces);
  child.disconnect();
  await once(child, "exit");
}

const { KRON_BENCH_RUNTIME: given } = process.env;
if (given === undefined) {
  const directory = mkdtempSync(join(tmpdir(), "kron-bench-"));
  process.on("exit", () => rmSync(directory, { recursive: true }));
  await measure(join(directory, "data"));
} else await runtime(given);
