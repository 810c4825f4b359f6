/** Runs a series of processes on one data directory, then lets a final process finish all the remaining runs. */

import { mkdirSync, rmSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { PayloadFileWatch, seedPayloads } from "../support/payload-load.ts";
import { Seeded } from "../support/seeded.ts";
import { checkWithDoctor } from "./doctor-check.ts";
import type { Fact } from "./facts.ts";
import { HistoryLedger } from "./history-ledger.ts";
import { finalProcessPlan, type ProcessPlan, randomProcessPlan } from "./process-plan.ts";
import { Recorder } from "./recorder.ts";
import { type ProcessResult, runProcess } from "./run-process.ts";
import { randomDirectoryPlan, runtimeOptions } from "./runtime-options.ts";
import { addStats, emptyStats, type TortureStats } from "./stats.ts";
import { tear } from "./tear.ts";
import { WorkflowChecker } from "./workflow-checker.ts";

/** The problems found in a directory. */
export interface Failure {
  readonly seed: number;
  /** The round that failed, starting at 1. */
  readonly round: number;
  readonly directory: string;
  readonly problems: readonly string[];
}

/** The result for one directory. */
export interface ChainResult {
  readonly stats: TortureStats;
  readonly failure: Failure | undefined;
}

const tearChance = 0.6;
const deepSurveyRows = 1_000;

/** Runs `rounds` processes in a new directory under `root`, checking after each, and then one more to drain it. */
export async function runChain(root: string, seed: number, rounds: number, keepFiles: boolean): Promise<ChainResult> {
  const chain = new Chain(root, seed);
  await chain.prepare();
  for (let round = 1; round <= rounds + 1; round++) {
    const problems = await chain.round(round > rounds);
    if (problems.length === 0) continue;
    chain.writeFacts(problems);
    return { stats: chain.stats, failure: { seed, round, directory: chain.caseDirectory, problems } };
  }
  if (keepFiles) chain.writeFacts([]);
  else rmSync(chain.caseDirectory, { recursive: true, force: true });
  return { stats: chain.stats, failure: undefined };
}

class Chain {
  readonly caseDirectory: string;
  readonly stats = emptyStats();
  readonly #directory: string;
  readonly #random: Seeded;
  readonly #plan: ReturnType<typeof randomDirectoryPlan>;
  readonly #recorder: Recorder;
  /** The highest index known to be durable at the last simulated power loss. */
  #durable = 0;
  /** Whether an acknowledged write might exist only in the page cache. */
  #mayHaveUnsyncedAcks = false;
  /** Whether a sync has failed since a process last opened the directory. */
  #mayHaveFailedSync = false;
  /** Whether the last process died before its survey. Its runs may have pushed unreported rows out of a short history. */
  #hasMissedSurvey = false;
  readonly #payloadFiles = new PayloadFileWatch();
  readonly #workflows = new WorkflowChecker();
  readonly #ledger: HistoryLedger;
  /** Every fact, plan, and injected fault, for debugging. */
  readonly #trace: (
    | Fact
    | { readonly kind: "process"; readonly plan: ProcessPlan }
    | { readonly kind: "torn"; description: string }
  )[] = [];

  constructor(root: string, seed: number) {
    this.caseDirectory = join(root, `seed-${seed}`);
    this.#directory = join(this.caseDirectory, "data");
    mkdirSync(this.caseDirectory);
    this.#random = new Seeded(seed);
    this.#plan = randomDirectoryPlan(this.#random, seed % 2 === 0);
    this.#recorder = new Recorder(this.#plan.historyRows);
    this.#ledger = new HistoryLedger(this.#plan.isPruned);
  }

  async prepare(): Promise<void> {
    if (this.#plan.hasPayloadFiles)
      await seedPayloads({ ...runtimeOptions(this.#random, this.#plan), dataDir: this.#directory });
    await this.#payloadFiles.look([this.#directory]);
  }

  /** Runs one process and checks the result. */
  async round(isFinal: boolean): Promise<string[]> {
    const random = this.#random;
    const directoryPlan = this.#hasMissedSurvey ? { ...this.#plan, historyRows: deepSurveyRows } : this.#plan;
    const plan = isFinal
      ? finalProcessPlan(random, this.#directory, directoryPlan)
      : randomProcessPlan(random, this.#directory, directoryPlan);
    this.#trace.push({ kind: "process", plan });
    const result = await runProcess(plan);
    for (const fact of result.facts) {
      this.#trace.push(fact);
      this.#recorder.record(fact);
      this.#ledger.record(fact);
      if (fact.kind === "workflow") this.#workflows.record(fact);
    }
    this.#recorder.onProcessExit();
    this.#hasMissedSurvey = !result.facts.some(({ kind }) => kind === "survey");
    this.#updateStats(result, isFinal);
    if (!isFinal) Object.assign(this.stats, await this.#payloadFiles.look([this.#directory]));
    this.#tear(result);
    // The recorder needs each timer's latest rows, so a pruned directory is left to the ledger and the doctor.
    const { isPruned } = this.#plan;
    const problems = [...result.problems, ...this.#ledger.problems, ...(isPruned ? [] : this.#recorder.problems)];
    // If the final process already failed, the doctor's report would only add noise.
    if (problems.length === 0 || !isFinal) problems.push(...(await this.#checkWithDoctor(result, isFinal)));
    if (isFinal && !isPruned && problems.length === 0) {
      this.#recorder.finish();
      problems.push(...this.#recorder.problems);
      this.stats.periods = this.#recorder.periods;
    }
    if (isFinal && problems.length === 0) {
      problems.push(...this.#workflows.finish());
      addStats(this.stats, this.#workflows.counts);
    }
    return problems;
  }

  /** Writes the trace and any problems next to the data directory, for debugging. */
  writeFacts(problems: readonly string[]): void {
    writeFileSync(
      join(this.caseDirectory, "facts.jsonl"),
      this.#trace.map((fact) => `${JSON.stringify(fact)}\n`).join(""),
    );
    if (problems.length > 0) writeFileSync(join(this.caseDirectory, "problems.txt"), `${problems.join("\n")}\n`);
  }

  /** Simulates power loss by damaging unsynced bytes, unless they might include acknowledged writes. */
  #tear({ facts, wasKilled }: ProcessResult): void {
    const has = (predicate: (fact: Fact) => boolean): boolean => facts.some(predicate);
    if (has(({ kind }) => kind === "open")) this.#mayHaveUnsyncedAcks = false;
    this.#mayHaveUnsyncedAcks ||= has((fact) => fact.kind === "disk" && fact.fault === "full");
    this.#mayHaveUnsyncedAcks ||= has((fact) => fact.kind === "options" && !fact.syncsBeforeAck);
    if (this.#mayHaveUnsyncedAcks || !wasKilled || !this.#random.chance(tearChance)) return;
    const torn = tear(this.#directory, this.#random, this.#durable);
    if (torn === undefined) return;
    this.#durable = torn.durable;
    this.#trace.push({ kind: "torn", description: torn.description });
    this.stats.tears += 1;
  }

  #checkWithDoctor({ facts }: ProcessResult, isSettled: boolean): Promise<string[]> {
    if (facts.some(({ kind }) => kind === "open")) this.#mayHaveFailedSync = false;
    this.#mayHaveFailedSync ||= facts.some((fact) => fact.kind === "disk" && fact.fault === "sync");
    const expected = {
      mayBeEmpty: !this.#recorder.wasOpened,
      mayHaveFailedSync: this.#mayHaveFailedSync,
      mayMissHistory: this.#ledger.mayReportMissingRows,
      isSettled,
    };
    const inProcess = !isSettled && this.#random.chance(0.8);
    return checkWithDoctor(["--data-dir", this.#directory], expected, inProcess);
  }

  #updateStats({ facts, wasKilled }: ProcessResult, isFinal: boolean): void {
    const { runs, facts: factCount, checkpoints } = this.#recorder;
    addStats(this.stats, {
      ...(isFinal ? {} : { rounds: 1 }),
      kills: wasKilled ? 1 : 0,
      erasures: facts.filter(({ kind }) => kind === "erased").length,
      fullDisks: facts.some((fact) => fact.kind === "disk" && fact.fault === "full") ? 1 : 0,
      failedSyncs: facts.some((fact) => fact.kind === "disk" && fact.fault === "sync") ? 1 : 0,
    });
    Object.assign(this.stats, { facts: factCount, runs: runs.size, lost: runs.lost, checkpoints });
  }
}
