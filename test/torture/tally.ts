/** What a torture amounts to, in numbers. */

import type { Shared } from "./rounds.ts";

/** Counts, of one directory or of all. */
export interface Tally {
  rounds: number;
  kills: number;
  tears: number;
  fullDisks: number;
  failedSyncs: number;
  /** Of processes that share a database. */
  freezes: number;
  /** Connections to their database that were cut for a while. */
  cuts: number;
  /** Of that database. */
  crashes: number;
  /** Of the faults in `Mishap`. */
  mishaps: number;
  /** Of that database, from each of which a process has started. */
  dumps: number;
  /** Failovers to a standby that lacks changes, and restored dumps. */
  setbacks: number;
  openTransactions: number;
  checkpoints: number;
  /** Acknowledged facts that were checked. */
  facts: number;
  runs: number;
  lost: number;
  /** Times under one schedule in which every single occurrence was looked for. */
  stretches: number;
}

/** All zero. */
export function emptyTally(): Tally {
  return {
    rounds: 0,
    kills: 0,
    tears: 0,
    fullDisks: 0,
    failedSyncs: 0,
    freezes: 0,
    cuts: 0,
    crashes: 0,
    mishaps: 0,
    dumps: 0,
    setbacks: 0,
    openTransactions: 0,
    checkpoints: 0,
    facts: 0,
    runs: 0,
    lost: 0,
    stretches: 0,
  };
}

/** Adds `more` to `sum`. */
export function addTo(sum: Tally, more: Partial<Tally>): void {
  for (const [name, count] of Object.entries(more)) sum[name as keyof Tally] += count;
}

/** Rounds among which chance leaves none of the troubles out, nearly always. */
const roundsForAll = 100;

/**
 * What a torture did not do, or did too seldom to prove anything, as when every process was killed before it had begun; empty
 * when it is worth something.
 */
export function findTooLittle(tally: Tally, shared?: Shared): string[] {
  const { rounds, runs, kills, facts, crashes, cuts, freezes, mishaps, dumps, setbacks, openTransactions } = tally;
  const isLong = rounds >= roundsForAll;
  const { tears, fullDisks, checkpoints, lost, stretches } = tally;
  const ofReplicas = {
    facts,
    ...(isLong && {
      kills,
      freezes,
      ...(shared === "store" && { cuts, mishaps, crashes, dumps, setbacks, openTransactions }),
    }),
  };
  const ofDirectories = { kills, facts, ...(isLong && { tears, fullDisks, checkpoints, lost, stretches }) };
  const missing = Object.entries(shared === undefined ? ofDirectories : ofReplicas).filter(([, count]) => count === 0);
  return [
    ...missing.map(([name]) => `no ${name}`),
    ...(runs < rounds ? [`only ${runs} runs in ${rounds} rounds`] : []),
  ];
}

const labels: Readonly<Record<keyof Tally, string>> = {
  rounds: "rounds",
  kills: "kills",
  tears: "tears",
  fullDisks: "full disks",
  failedSyncs: "failed syncs",
  freezes: "freezes",
  cuts: "cut connections",
  crashes: "crashes of the database",
  mishaps: "mishaps of connections, folders, clocks and callbacks",
  dumps: "dumps",
  setbacks: "failovers or restores that lost changes",
  openTransactions: "open transactions",
  checkpoints: "checkpoints",
  facts: "acknowledged facts checked",
  runs: "runs seen",
  lost: "attempts lost",
  stretches: "stretches of occurrences",
};

/** One line for people. */
export function tallyText(tally: Tally): string {
  const names = (Object.keys(labels) as (keyof Tally)[]).filter((name) => tally[name] > 0);
  return names.map((name) => `${tally[name]} ${labels[name]}`).join(", ");
}
