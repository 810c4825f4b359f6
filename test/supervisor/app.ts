/**
 * The app for the supervisor tests: `node app.js <mode> [file]`. It prints its progress to stdout. `job` behaves as its
 * payload specifies, and appends a line to `file` for each attempt, so tests can count what actually ran.
 */

import { once } from "node:events";
import { appendFileSync, readFileSync } from "node:fs";
import type { RunContext } from "../../src/index.ts";
import { kron } from "../support/shipped.ts";

const [mode = "plain", file = ""] = process.argv.slice(2);
const generation = file === "" ? "" : readOr(`${file}.generation`, "1");

print(`app ${process.pid} generation ${generation} variable removed: ${process.env.KRON_SUPERVISED === undefined}`);
if (mode === "crash" || generation === "crash") process.exit(3);
if (mode === "end") process.exit(0);
if (mode === "never" || generation === "never") setInterval(() => undefined, 1_000);
else if (mode === "send") {
  process.send?.("ready");
  setInterval(() => undefined, 1_000);
} else await main();

async function main(): Promise<void> {
  if (mode === "stubborn") process.on("SIGTERM", () => print("ignoring SIGTERM"));
  if (mode === "drain") process.once("SIGTERM", () => void kron.shutdown().then(() => print("drained")));
  const retry = { maxAttempts: 5, backoff: "fixed", base: "10ms" } as const;
  kron.task("job", job);
  await kron.schedule("job", { every: "1h", overlap: "allow", retry, timeout: "60s", grace: "200ms" }, job);
  await kron.schedule("short", { every: "1h", overlap: "allow", retry: false, timeout: "300ms", grace: "200ms" }, job);
  if (mode === "busy") {
    const busy = { every: "20ms", overlap: "allow", misfire: "all", retry, history: { count: 100_000 } } as const;
    await kron.schedule("busy", busy, (context) => {
      recordAttempt("busy", context);
      return new Promise<void>((resolve) => setTimeout(resolve, 30));
    });
  }
  if (mode === "due")
    await kron.schedule("due", { every: "500ms", overlap: "skip", retry }, (context) => recordAttempt("due", context));
  await kron.start();
  print("started");
}

async function job(context: RunContext): Promise<unknown> {
  const { payload, attempt, signal } = context;
  const { what = "nothing" } = (payload ?? {}) as { what?: string };
  const signaled = what === "follow up" || what === "pause" ? once(process, "SIGUSR2") : undefined;
  recordAttempt(what, context);
  // Only the first attempt acts on the payload. Later ones just show that there was a retry.
  if (attempt > 1) return `again in generation ${generation}`;
  switch (what) {
    case "wait":
      await new Promise((_, reject) => signal.addEventListener("abort", () => reject(signal.reason)));
      return undefined;
    case "ignore":
      await new Promise(() => undefined);
      return undefined;
    case "slow":
      await new Promise((resolve) => setTimeout(resolve, 1_000));
      return `done in generation ${generation}`;
    case "follow up":
      await signaled;
      await kron.enqueue("job", null, { id: "next" });
      return undefined;
    case "pause":
      await signaled;
      return recordAttempt("done", context);
    case "loop":
      for (;;) Math.sqrt(2);
    case "fail":
      throw new TypeError("no such card");
    case "die":
      process.exit(9);
      break;
    case "finish and die":
      setImmediate(() => process.kill(process.pid, "SIGKILL"));
      return "ended";
    case "grow": {
      const retained: Buffer[] = [];
      for (let i = 0; i < 20; i++) retained.push(Buffer.alloc(10 * 1024 * 1024, i));
      await new Promise((resolve) => signal.addEventListener("abort", resolve));
      return retained.length;
    }
    default:
      return process.pid;
  }
}

function recordAttempt(what: string, { runId, attempt }: RunContext): void {
  if (file !== "") appendFileSync(file, `${what} ${runId} ${attempt} ${process.pid}\n`);
  if (what !== "busy") print(`${what} ${runId} attempt ${attempt}`);
}

function print(line: string): void {
  process.stdout.write(`${line}\n`);
}

function readOr(path: string, fallback: string): string {
  try {
    return readFileSync(path, "utf8").trim();
  } catch {
    // The test hasn't set a value.
    return fallback;
  }
}
