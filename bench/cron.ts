/**
 * Compares cron evaluation speed and memory per timer with croner and cron-parser.
 *
 * Usage: `node --expose-gc dist/bench/cron.js`
 *
 * Each library computes the next due time after the same instants, for the same expression and time zone. Rates are medians of several
 * rounds. Memory is heap growth for timers that share 100 distinct expressions, including the array that holds them.
 */

import { CronExpressionParser } from "cron-parser";
import { Cron as Croner } from "croner";
import { CronCache, compileCron } from "../src/core/time/cron.ts";
import { Zones } from "../src/core/time/zone.ts";
import { intlOffsetSource, systemZones } from "../src/system/zone-source.ts";

const rounds = 7;
const roundMs = 150;
const zoneName = "Europe/Riga";
const expressions = [
  "*/5 * * * *",
  "30 2 1 */3 *",
  "0 9-17 * * MON-FRI",
  "0 0 L * *",
  "*/10 * * * * *",
  "0 0 29 2 +MON",
];

const zones = systemZones();
const zone = zones.get(zoneName);
/** 1,024 instants spread over 2026, shuffled so that a per-month cache can't help. */
const instants = Array.from({ length: 1024 }, (_, index) => Date.UTC(2026, 0, 1) + ((index * 389) % 1024) * 30_796_875);
const dates = instants.map((instant) => new Date(instant));

type Operation = (index: number) => unknown;

function ratePerSecond(operation: Operation): number {
  for (let index = 0; index < 256; index += 1) operation(index);
  const rates: number[] = [];
  for (let round = 0; round < rounds; round += 1) {
    const startMs = performance.now();
    let calls = 0;
    let elapsedMs = 0;
    do {
      for (let batch = 0; batch < 16; batch += 1, calls += 1) operation(calls % 1024);
      elapsedMs = performance.now() - startMs;
    } while (elapsedMs < roundMs);
    rates.push((calls / elapsedMs) * 1000);
  }
  return median(rates);
}

function median(values: readonly number[]): number {
  const sorted = [...values].sort((a, b) => a - b);
  return sorted[Math.floor(sorted.length / 2)] ?? Number.NaN;
}

/** Returns undefined if the library doesn't support the expression's syntax. */
function rateOfPeer(create: () => Operation): number | undefined {
  try {
    return ratePerSecond(create());
  } catch {
    // The table shows a dash.
    return undefined;
  }
}

function printRates(): void {
  console.log(`next(), ${zoneName}, per second (median of ${rounds} rounds of ${roundMs} ms)`);
  console.log(row("expression", "kron", "croner", "cron-parser", "kron, in order"));
  for (const expression of expressions) {
    const cron = compileCron(expression, { zone });
    const kron = ratePerSecond((index) => cron.next(instants[index] ?? 0));
    let at = 0;
    const sequential = ratePerSecond((index) => {
      at = (index === 0 ? undefined : cron.next(at)) ?? Date.UTC(2026, 0, 1);
    });
    const croner = rateOfPeer(() => {
      const peer = new Croner(expression, { timezone: zoneName, paused: true });
      return (index) => peer.nextRun(dates[index]);
    });
    const parser = rateOfPeer(() => {
      const peer = CronExpressionParser.parse(expression, { tz: zoneName });
      return (index) => {
        peer.reset(dates[index]);
        return peer.next();
      };
    });
    console.log(row(expression, ...[kron, croner, parser, sequential].map(rounded)));
  }
}

function printCost(): void {
  const source = intlOffsetSource();
  const perZoneMs = ["Europe/Rome", "America/New_York", "Asia/Tokyo", "Africa/Casablanca", "Australia/Lord_Howe"].map(
    (name) => {
      const startMs = performance.now();
      compileCron("0 3 * * *", { zone: new Zones(source).get(name) }).next(dates[0]?.getTime() ?? 0);
      return performance.now() - startMs;
    },
  );
  console.log(`\nfirst next() in a new time zone: ${median(perZoneMs).toFixed(2)} ms (median of 5 zones)`);
  const startMs = performance.now();
  for (let index = 0; index < 20_000; index += 1)
    compileCron(`${index % 60} ${index % 24} 1-15/2 */3 MON-FRI`, { zone });
  console.log(`compileCron(): ${rounded(20_000_000 / (performance.now() - startMs))} per second`);
  const count = compileCron("* * * * * *", { zone });
  const perCount = ratePerSecond(() => count.count(Date.UTC(2020, 0, 1), Date.UTC(2030, 0, 1)));
  console.log(`count() of an every-second schedule over ten years: ${(1e6 / perCount).toFixed(1)} µs`);
}

/** Returns the heap bytes retained per result of `create`. Only accurate with `--expose-gc`. */
function bytesEach(timers: number, create: (index: number) => unknown): number {
  globalThis.gc?.();
  const before = process.memoryUsage().heapUsed;
  const retained = Array.from({ length: timers }, (_, index) => create(index));
  globalThis.gc?.();
  const bytes = (process.memoryUsage().heapUsed - before) / retained.length;
  return Math.round(bytes);
}

function printMemory(): void {
  const hundred = Array.from({ length: 100 }, (_, index) => `${index % 60} ${index % 24} * * ${index % 7}`);
  const crons = new CronCache();
  const each = (create: (expression: string) => unknown) => (index: number) => create(hundred[index % 100] ?? "");
  const kron = bytesEach(
    100_000,
    each((expression) => crons.get(expression, { zone })),
  );
  const croner = bytesEach(
    1000,
    each((expression) => new Croner(expression, { timezone: zoneName, paused: true })),
  );
  const parser = bytesEach(
    1000,
    each((expression) => CronExpressionParser.parse(expression, { tz: zoneName })),
  );
  const note = globalThis.gc === undefined ? " (inexact: run with --expose-gc)" : "";
  console.log(`\nheap bytes per timer, 100 distinct expressions${note}`);
  console.log(`kron ${kron} (100,000 timers), croner ${croner} (1,000), cron-parser ${parser} (1,000)`);
  const unshared = bytesEach(10_000, (index) => compileCron(hundred[index % 100] ?? "", { zone }));
  console.log(`kron, without sharing compiled expressions: ${unshared} (10,000)`);
}

function row(...cells: readonly string[]): string {
  return cells.map((cell, index) => (index === 0 ? cell.padEnd(22) : cell.padStart(16))).join("");
}

function rounded(value: number | undefined): string {
  return value === undefined ? "-" : Math.round(value).toLocaleString("en-US");
}

printRates();
printCost();
printMemory();
