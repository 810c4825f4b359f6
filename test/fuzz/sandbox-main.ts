/** The child process of `sandbox.ts`. It receives a seed for each round. */

import { inspect } from "node:util";
import { Seeded } from "../support/seeded.ts";
import type { Report, SandboxedFuzzer, Step } from "./sandbox.ts";

/**
 * The maximum CPU time between event loop iterations. It includes compiler and GC threads, so it can't be much tighter.
 */
const maxStallMs = 1_000;
/** The maximum CPU time for one request, even if it yields. */
const maxRequestMs = 10_000;
const maxDescriptionLength = 2_000;

const fuzzer = import(`./${process.argv[2]}-fuzz.js`) as Promise<SandboxedFuzzer>;

function cpuMs(): number {
  const { user, system } = process.cpuUsage();
  return (user + system) / 1_000;
}

function report(kind: Report["kind"], text: string): void {
  process.send?.({ kind, text } satisfies Report);
}

const step: Step = async (description, action) => {
  report("step", description.slice(0, maxDescriptionLength));
  const startMs = cpuMs();
  let tickMs = startMs;
  const checkLimits = (): void => {
    const nowMs = cpuMs();
    if (nowMs - tickMs > maxStallMs) report("failed", `The event loop stalled for ${Math.round(nowMs - tickMs)} ms`);
    else if (nowMs - startMs > maxRequestMs) report("failed", `The request took over ${maxRequestMs} ms of CPU`);
    tickMs = nowMs;
  };
  const interval = setInterval(checkLimits, 20);
  try {
    return await action();
  } finally {
    clearInterval(interval);
    checkLimits();
  }
};

process.on("disconnect", () => process.exit());
process.on("message", async (seed: number) => {
  try {
    report("done", await (await fuzzer).runRound(new Seeded(seed), step));
  } catch (error) {
    report("failed", inspect(error).slice(0, maxDescriptionLength));
  }
});
