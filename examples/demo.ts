/**
 * The demo behind `npm start`. Kill it at any point and start it again, and it picks up where it left off.
 *
 * Data is stored in `.kron/`, or in `KRON_HOME` if set. Ctrl-C gives running jobs five seconds to finish.
 */

import { existsSync } from "node:fs";
import { setTimeout as sleep } from "node:timers/promises";
import { styleText } from "node:util";
import { isKronError, Kron, type RunEvent } from "../src/index.ts";
import { dashboardContextOf } from "../src/kron.ts";
import { listenOnLoopback } from "../src/ui/on-loopback.ts";
import { openShop, simulateLastWeek } from "./shop.ts";

type Style = Parameters<typeof styleText>[0];

const isTerminal = process.stdout.isTTY === true && process.env.NO_COLOR === undefined;
const barCells = 24;
let hasPrintedBanner = false;
let bar = "";

if (!existsSync(process.env.KRON_HOME || ".kron")) {
  console.log(`\n  ${paint("dim", "First run: simulating a week of activity for a sample shop…")}`);
  await simulateLastWeek();
}

const kron = new Kron();
await openShop(kron, {
  work: (ms, signal) => sleep(Math.min(ms, 3_000), undefined, { signal }),
  isSupplierDown: () => false,
});
// This is the server behind `kron ui --allow-changes`. In your own app, use `dashboard()` from `kron-scheduler/ui`.
const dashboard = await listenOnLoopback({
  port: 0,
  name: null,
  canChange: true,
  logger: dashboardContextOf(kron).logger,
  about: () => ({ title: "demo", source: dashboardContextOf(kron).source ?? null }),
  execute: (name, input) => dashboardContextOf(kron).execute(name, input as never),
  onLink: (link) => print("cyan", "·", "dashboard", `new link for another browser: ${link}`),
});
kron.on("run", (event) => void showRun(event));
kron.on("progress", ({ timerId, fraction }) => showProgress(timerId, fraction));
kron.on("missed", ({ timerId, count }) =>
  print("yellow", "·", timerId, `missed ${count} ${count === 1 ? "run" : "runs"} while Kron was down`),
);
kron.on("error", (error) => print("red", "✗", "kron", error.message));

await kron.schedule("heartbeat", { every: "3s" }, () => "still here");

await kron.schedule("newsletter", { cron: "*/10 * * * * *" }, () => "sent to 120 subscribers");

await kron.schedule("payment", { every: "12s", retry: { backoff: "fixed", base: "2s" } }, ({ attempt }) => {
  if (attempt < 3) throw new Error("bank API timed out");
  return "received $5";
});

await kron.schedule("video", { every: "1s" }, async ({ progress, signal }) => {
  for (let step = 1; step <= 100; step++) {
    await sleep(120, undefined, { signal });
    progress(step / 100);
  }
  return "encoded";
});

try {
  await kron.start();
} catch (error) {
  if (!isKronError(error)) throw error;
  console.error(`kron: ${error.message}${error.hint === undefined ? "" : `\n      ${error.hint}`}`);
  process.exit(1);
}

printBanner();
for (const signal of ["SIGINT", "SIGTERM"] as const) process.once(signal, () => void stop());

async function stop(): Promise<void> {
  print("dim", "·", "kron", "shutting down; waiting up to 5 seconds for active runs");
  await dashboard.close();
  await kron.shutdown({ drain: "5s" });
  print("dim", "·", "kron", "stopped; run `npm start` to pick up from here");
}

/** Prints the banner once. `print` calls this too, because a run can produce output before `start()` resolves. */
function printBanner(): void {
  if (hasPrintedBanner) return;
  hasPrintedBanner = true;
  console.log(`
  ${paint("bold", "Kron")} is running in process ${process.pid}. Dashboard: ${paint("cyan", dashboard.link)}

  Try this: ${paint("cyan", `\`kill -9 ${process.pid}\``)}, then ${paint("cyan", "`npm start`")}. Nothing is lost.
            ${paint("cyan", "`npx kron tui`")} in another terminal
`);
}

async function showRun({ type, timerId, attempt, result, error, atMs, retryAtMs = atMs }: RunEvent): Promise<void> {
  if (timerId === "video") bar = "";
  switch (type) {
    case "RUN_SUCCEEDED": {
      const run = `run ${(await kron.status(timerId))?.succeededCount}${attempt > 1 ? `, attempt ${attempt}` : ""}`;
      print("green", "✓", timerId, `${result ?? "done"} ${paint("dim", run)}`);
      break;
    }
    case "RUN_FAILED":
      print("red", "✗", timerId, `attempt ${attempt} failed: ${error?.message}`);
      break;
    case "RUN_LOST":
      print("magenta", "✗", timerId, `attempt ${attempt} was interrupted`);
      break;
    case "RUN_RETRYING":
      print("yellow", "↻", timerId, `retrying in ${Math.ceil((retryAtMs - atMs) / 1000)} s`);
      break;
    default:
  }
}

/** On a terminal, redraws a progress bar below the other output. Otherwise, prints a line at every 25%. */
function showProgress(timerId: string, fraction: number): void {
  const cells = Math.round(fraction * barCells);
  const text = `${"█".repeat(cells)}${"░".repeat(barCells - cells)} ${Math.round(fraction * 100)}%`;
  if (isTerminal) {
    bar = formatLine("blue", "▶", timerId, text);
    process.stdout.write(`\r\x1b[K${bar}`);
  } else if (fraction < 1 && (fraction * 100) % 25 === 0) {
    print("blue", "▶", timerId, text);
  }
}

function print(style: Style, icon: string, subject: string, text: string): void {
  printBanner();
  process.stdout.write(`${isTerminal ? "\r\x1b[K" : ""}${formatLine(style, icon, subject, text)}\n${bar}`);
}

function formatLine(style: Style, icon: string, subject: string, text: string): string {
  const time = new Date().toTimeString().slice(0, 8);
  return `  ${paint("dim", time)}  ${paint(style, `${icon} ${subject.padEnd(10)}`)}  ${text}`;
}

function paint(style: Style, text: string): string {
  return isTerminal ? styleText(style, text) : text;
}
