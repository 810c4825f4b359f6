/** Statistics for a torture test. */

/** Counters for one directory or a whole campaign. */
export interface TortureStats {
  rounds: number;
  kills: number;
  tears: number;
  fullDisks: number;
  stalledDisks: number;
  failedSyncs: number;
  /** Process suspensions. */
  suspensions: number;
  /** Temporary partitions from the database. */
  disconnects: number;
  /** Database crashes. */
  crashes: number;
  /** The faults in `MinorFault`. */
  minorFaults: number;
  /** Database dumps that were restored and checked. */
  dumps: number;
  /** Restores, and failovers to a lagging standby. */
  rollbacks: number;
  openTransactions: number;
  /** Times that a process caught up as the standby. */
  standbys: number;
  /** Terms whose leader already had the state. */
  keptStates: number;
  checkpoints: number;
  /** Passes that erased a removed timer, and left nothing. */
  erasures: number;
  /** Payload files that appeared and disappeared during the faults. */
  payloadFilesWritten: number;
  payloadFilesDeleted: number;
  /** Facts that were checked. For replicas, only acknowledged jobs and changes count. */
  facts: number;
  /** Acknowledged calls of the racing workload. */
  racingCalls: number;
  /** Jobs whose order was checked across the outbox and direct calls. */
  orderedSteps: number;
  /** Saved steps that a later attempt got back. */
  replayedSteps: number;
  /** Signals that were acknowledged during the faults. */
  signals: number;
  timedOutWaits: number;
  timedOutSteps: number;
  restartedJobs: number;
  holds: number;
  /** Children whose result reached their parent. */
  childResults: number;
  repairedTrees: number;
  cancelledTrees: number;
  runs: number;
  lost: number;
  /** Schedule periods in which every occurrence was checked. */
  periods: number;
}

/** Returns zeroed counters. */
export function emptyStats(): TortureStats {
  return {
    rounds: 0,
    kills: 0,
    tears: 0,
    fullDisks: 0,
    stalledDisks: 0,
    failedSyncs: 0,
    suspensions: 0,
    disconnects: 0,
    crashes: 0,
    minorFaults: 0,
    dumps: 0,
    rollbacks: 0,
    openTransactions: 0,
    standbys: 0,
    keptStates: 0,
    checkpoints: 0,
    erasures: 0,
    payloadFilesWritten: 0,
    payloadFilesDeleted: 0,
    facts: 0,
    racingCalls: 0,
    orderedSteps: 0,
    replayedSteps: 0,
    signals: 0,
    timedOutWaits: 0,
    timedOutSteps: 0,
    restartedJobs: 0,
    holds: 0,
    childResults: 0,
    repairedTrees: 0,
    cancelledTrees: 0,
    runs: 0,
    lost: 0,
    periods: 0,
  };
}

/** Adds `increments` to `sum`. */
export function addStats(sum: TortureStats, increments: Partial<TortureStats>): void {
  for (const [name, count] of Object.entries(increments)) sum[name as keyof TortureStats] += count;
}

/** After this many rounds, every kind of fault has almost certainly occurred. */
const fullCoverageRounds = 100;

/** What concurrent processes share. If undefined, each directory has one process at a time. */
export type Shared = "store" | "directory" | undefined;

/** Lists what a campaign exercised too little to be meaningful, as when every process was killed before it started. */
export function findCoverageGaps(stats: TortureStats, shared?: Shared): string[] {
  const {
    rounds,
    runs,
    kills,
    facts,
    crashes,
    disconnects,
    suspensions,
    minorFaults,
    dumps,
    rollbacks,
    openTransactions,
  } = stats;
  const isLong = rounds >= fullCoverageRounds;
  const { tears, fullDisks, checkpoints, erasures, lost, periods } = stats;
  const payloadFiles = {
    payloadFilesWritten: stats.payloadFilesWritten,
    payloadFilesDeleted: stats.payloadFilesDeleted,
  };
  const { replayedSteps, signals, timedOutWaits, timedOutSteps, restartedJobs, holds } = stats;
  const { childResults, repairedTrees, cancelledTrees } = stats;
  const rare = { timedOutSteps, restartedJobs, holds, repairedTrees, cancelledTrees };
  const workflows = { replayedSteps, signals, timedOutWaits, childResults, ...(isLong && rare) };
  const replicaCounts = {
    ...workflows,
    ...payloadFiles,
    erasures,
    racingCalls: stats.racingCalls,
    ...(shared === "store" && { orderedSteps: stats.orderedSteps, standbys: stats.standbys }),
    facts,
    ...(isLong && {
      kills,
      suspensions,
      ...(shared === "directory" && { fullDisks, stalledDisks: stats.stalledDisks }),
      ...(shared === "store" && {
        disconnects,
        minorFaults,
        crashes,
        dumps,
        rollbacks,
        openTransactions,
        keptStates: stats.keptStates,
      }),
    }),
  };
  const directoryCounts = {
    kills,
    facts,
    ...(isLong && { tears, fullDisks, checkpoints, erasures, lost, periods, ...payloadFiles, ...workflows }),
  };
  const missing = Object.entries(shared === undefined ? directoryCounts : replicaCounts).filter(
    ([, count]) => count === 0,
  );
  return [
    ...missing.map(([name]) => `no ${name}`),
    ...(runs < rounds ? [`only ${runs} runs in ${rounds} rounds`] : []),
  ];
}

const labels: Readonly<Record<keyof TortureStats, string>> = {
  rounds: "rounds",
  kills: "kills",
  tears: "tears",
  fullDisks: "full disks",
  stalledDisks: "stalled disks",
  failedSyncs: "failed syncs",
  suspensions: "suspensions",
  disconnects: "cut connections",
  crashes: "database crashes",
  minorFaults: "minor faults",
  dumps: "dumps",
  rollbacks: "failovers or restores that lost changes",
  openTransactions: "open transactions",
  standbys: "standbys",
  keptStates: "takeovers with a kept state",
  checkpoints: "checkpoints",
  erasures: "erasures",
  payloadFilesWritten: "payload files written",
  payloadFilesDeleted: "payload files deleted",
  facts: "facts checked",
  racingCalls: "racing calls",
  orderedSteps: "ordered steps",
  replayedSteps: "replayed steps",
  signals: "signals",
  timedOutWaits: "waits that timed out",
  timedOutSteps: "steps that timed out",
  restartedJobs: "restarted jobs",
  holds: "holds",
  childResults: "children",
  repairedTrees: "repaired trees",
  cancelledTrees: "cancelled trees",
  runs: "runs seen",
  lost: "attempts lost",
  periods: "schedule periods checked",
};

/** Formats the nonzero counters on one line. */
export function formatStats(stats: TortureStats): string {
  const names = (Object.keys(labels) as (keyof TortureStats)[]).filter((name) => stats[name] > 0);
  return names.map((name) => `${stats[name]} ${labels[name]}`).join(", ");
}
