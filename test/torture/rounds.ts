/** Spreads the rounds of a torture test across several directories that run concurrently. */

import { mkdirSync } from "node:fs";
import { join } from "node:path";
import { Seeded } from "../support/seeded.ts";
import { type Failure, runChain } from "./chain.ts";
import { runReplicas } from "./replicas.ts";
import { addStats, emptyStats, type Shared, type TortureStats } from "./stats.ts";

/** Options for `torture`. */
export interface TortureOptions {
  readonly rounds: number;
  /** Start no new directories after this long. */
  readonly durationMs?: number | undefined;
  /** The first directory's seed. Later directories count up from it, so each can be reproduced on its own. */
  readonly seed: number;
  /** The number of directories to run concurrently. */
  readonly jobs: number;
  /** The parent of the test directories. */
  readonly root: string;
  readonly shared?: Shared;
  /** Keep the directories that passed, too. */
  readonly keepFiles: boolean;
  /** Called after each directory finishes. */
  readonly onProgress: (totals: TortureStats) => void;
}

/** The combined results. */
export interface TortureResult {
  readonly stats: TortureStats;
  readonly failures: readonly Failure[];
}

/** The number of rounds per directory, not counting the final drain. */
const minChainRounds = 8;
const maxChainRounds = 25;

/** Runs the rounds. After a failure, it starts no new directories. */
export async function torture(options: TortureOptions): Promise<TortureResult> {
  const { seed, jobs, root, keepFiles, shared, onProgress } = options;
  mkdirSync(root, { recursive: true });
  const stats = emptyStats();
  const failures: Failure[] = [];
  let remainingRounds = options.rounds;
  let nextSeed = seed;
  const endMs = performance.now() + (options.durationMs ?? Number.POSITIVE_INFINITY);
  const work = async (): Promise<void> => {
    while (remainingRounds > 0 && performance.now() < endMs && failures.length === 0) {
      const chainSeed = nextSeed;
      const rounds = Math.min(remainingRounds, roundsForSeed(chainSeed));
      nextSeed += 1;
      remainingRounds -= rounds;
      const result = await (shared === undefined
        ? runChain(root, chainSeed, rounds, keepFiles)
        : runReplicas(root, chainSeed, rounds, keepFiles, shared === "store"));
      addStats(stats, result.stats);
      if (result.failure !== undefined) failures.push(result.failure);
      onProgress(stats);
    }
  };
  await Promise.all(Array.from({ length: jobs }, work));
  return { stats, failures };
}

/** Describes a failure and how to reproduce it. */
export function formatFailure({ seed, round, directory, problems }: Failure, shared?: Shared): string {
  const listed = problems.slice(0, 20).map((problem) => `  ${problem}`);
  const more = problems.length > listed.length ? [`  … and ${problems.length - listed.length} more`] : [];
  return [
    `Round ${round} failed for seed ${seed}:`,
    ...listed,
    ...more,
    `Trace (next to the data): ${join(directory, "facts.jsonl")}`,
    `To reproduce: npm run torture -- --seed ${seed} --rounds ${roundsForSeed(seed)}${shared === undefined ? "" : ` --${cliFlags[shared]}`}`,
  ].join("\n");
}

/** The matching flags of `npm run torture`. */
const cliFlags = { store: "store", directory: "attach" } as const;

/** Uses its own generator, so that a directory doesn't depend on earlier ones. */
function roundsForSeed(seed: number): number {
  return new Seeded(seed ^ 0x5eed).int(minChainRounds, maxChainRounds);
}
