/** Helpers for running `application.ts` in child processes. */

import { type ChildProcess, spawn } from "node:child_process";
import { createInterface } from "node:readline";
import { fileURLToPath } from "node:url";
import { is, ok } from "uvu/assert";
import { until } from "../../scripts/harness/deadline.ts";
import type { HistoryEntry } from "../../src/index.ts";

const applicationPath = fileURLToPath(new URL("./application.js", import.meta.url));

/** A process running `application.ts`, and the lines it has printed. */
export interface Application {
  readonly process: ChildProcess;
  readonly lines: string[];
}

/** Starts the app and waits until it's ready. */
export async function startApplication(
  url: string,
  schema: string,
  lease = "1500ms",
  tenants: readonly string[] = [],
): Promise<Application> {
  const child = spawn(process.execPath, [applicationPath, url, schema, lease, ...tenants], {
    stdio: ["ignore", "pipe", "ignore"],
  });
  const lines: string[] = [];
  createInterface({ input: child.stdout }).on("line", (line) => lines.push(line));
  await until(() => lines.includes("ready"), "the application is ready");
  return { process: child, lines };
}

/** Returns the lines that start with `prefix`, with that prefix removed. */
export function linesAfter({ lines }: Application, prefix: string): readonly string[] {
  return lines.filter((line) => line.startsWith(prefix)).map((line) => line.slice(prefix.length + 1));
}

/** Kills the app, even if it's suspended, and waits for it to exit. */
export async function killApplication({ process: child }: Application): Promise<void> {
  if (child.exitCode !== null || child.signalCode !== null) return;
  const exited = new Promise((resolve) => child.once("exit", resolve));
  child.kill("SIGCONT");
  child.kill("SIGKILL");
  await exited;
}

/**
 * Asserts that the history covers every second in its range. Occurrences missed on a busy machine count, since they're
 * recorded too.
 */
export function checkEverySecond(history: readonly HistoryEntry[]): void {
  const [last, first] = [history[0], history.at(-1)];
  ok(last && first);
  const seconds = (last.lastScheduledAtMs - first.scheduledAtMs) / 1_000 + 1;
  is(
    history.reduce((sum, { count }) => sum + count, 0),
    seconds,
  );
}

/** Asserts that no occurrence started twice across the given processes. */
export function checkNoDuplicateRuns(...applications: readonly Application[]): void {
  const started = applications.flatMap((application) => linesAfter(application, "run"));
  is(new Set(started).size, started.length, `an occurrence started twice: ${started.sort().join(" ")}`);
}
