/** Runs one process on a directory, kills it as planned, and collects its reports. */

import { spawn } from "node:child_process";
import { once } from "node:events";
import { fileURLToPath } from "node:url";
import { Deadline } from "../../scripts/harness/deadline.ts";
import type { Fact } from "./facts.ts";
import type { ProcessPlan } from "./process-plan.ts";

/** The result of running one process. */
export interface ProcessResult {
  readonly facts: readonly Fact[];
  /** Whether it died from a signal, sent by either the parent or itself. */
  readonly wasKilled: boolean;
  /** Any unexpected behavior. */
  readonly problems: readonly string[];
}

const workload = fileURLToPath(new URL("./workload.js", import.meta.url));
/** The time limit for a process with no planned kill. */
const maxProcessMs = 60_000;
/** A planned kill may wait for a step that never comes, such as a checkpoint after Kron has failed. */
const maxKillMs = 3_000;
const maxErrorChars = 8_192;

/** Runs a process according to `plan`. Misbehavior is returned in `problems` rather than thrown. */
export async function runProcess(plan: ProcessPlan): Promise<ProcessResult> {
  const child = spawn(process.execPath, [workload, JSON.stringify(plan)], {
    stdio: ["ignore", "pipe", "pipe", "pipe"],
  });
  const exited = once(child, "exit");
  const { kill } = plan;
  const timers: NodeJS.Timeout[] = [];
  const killIn = (ms: number): void => void timers.push(setTimeout(() => child.kill("SIGKILL"), ms));
  const deadline = new Deadline(
    kill === undefined || kill.when === "churned" ? maxProcessMs : maxKillMs + kill.afterMs,
    () => child.kill("SIGKILL"),
  );
  const reach = (when: string): void => {
    if (kill?.when === when) killIn(kill.afterMs);
  };
  reach("spawned");
  let output = "";
  for (const stream of [child.stdout, child.stderr]) {
    stream?.on("data", (chunk: Buffer) => {
      output = (output + chunk.toString("utf8")).slice(-maxErrorChars);
    });
  }
  const facts: Fact[] = [];
  let rest = "";
  for await (const chunk of child.stdio[3] as AsyncIterable<Buffer>) {
    const lines = (rest + chunk.toString("latin1")).split("\n");
    rest = lines.pop() ?? "";
    for (const line of lines) {
      const fact = JSON.parse(Buffer.from(line, "latin1").toString("utf8")) as Fact;
      facts.push(fact);
      reach(fact.kind === "workflow" ? fact.type : fact.kind);
    }
  }
  const [code, signal] = (await exited) as [number | null, string | null];
  deadline.clear();
  for (const timer of timers) clearTimeout(timer);
  const problems = [...checkExit(plan, facts, code, signal)];
  if (output !== "") problems.push(`Unexpected output: ${output}`);
  return { facts, wasKilled: signal !== null, problems };
}

function* checkExit(
  plan: ProcessPlan,
  facts: readonly Fact[],
  code: number | null,
  signal: string | null,
): Generator<string> {
  const has = (kind: Fact["kind"]): boolean => facts.some((fact) => fact.kind === kind);
  for (const fact of facts) {
    if (fact.kind === "unexpected-error") yield fact.message;
    if (fact.kind === "failed" && !has("disk"))
      yield `The process failed without a disk fault: ${fact.code} ${fact.message}`;
  }
  if (signal !== null && signal !== "SIGKILL") yield `The process was killed by ${signal}`;
  if (signal === null && (code !== 0 || !(has("closed") || has("failed"))))
    yield `The process exited unexpectedly with code ${code}`;
  if (plan.shouldDrain && !has("closed")) yield "The process didn't finish its runs in time";
}
