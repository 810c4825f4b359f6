import type { Mutant } from "./mutant.ts";

/** Bugs that forge, misdirect, or lose a signal. */
export const signals: readonly Mutant[] = [
  {
    bug: "a worker can save a signal",
    file: "src/core/model/runs/parse-ledger.ts",
    from: "!kinds.includes(kind)",
    to: "false",
    killedBy: ["core/apply/apply-steps", "an attempt can't save a signal, the end of a wait, or malformed bytes"],
  },
  {
    bug: "junk signals keep out the awaited one",
    file: "src/core/apply/steps/apply-steps.ts",
    from: "? maxAwaitedSignalBytes",
    to: "? maxSignalBytes",
    killedBy: ["core/apply/apply-steps", "junk can't keep out the awaited signal"],
  },
  {
    bug: "a merge takes over an early signal",
    file: "src/core/apply/items/apply-item.ts",
    from: "wouldRedirectSignals(state, itemIndex, record, true)",
    to: "false",
    killedBy: ["core/apply/apply-steps", "a request can't give an early signal another payload"],
  },
  {
    bug: "a merge frees a signaled run from its dependencies",
    file: "src/core/apply/steps/apply-steps.ts",
    from: "dependencies.isBlocked(itemIndex)",
    to: "false",
    killedBy: ["core/apply/apply-steps", "a request can't free a signaled run from its dependencies"],
  },
  {
    bug: "an evicted missed job loses its signals",
    file: "src/core/apply/runs/finish-run.ts",
    from: "signals === undefined",
    to: "true",
    killedBy: ["core/apply/apply-steps", "a missed job keeps its signals, in its history row too"],
  },
  {
    bug: "a filter times out a waitFor",
    file: "src/api/bulk/change-jobs.ts",
    from: "wouldTimeOut(run, nowMs)",
    to: "false",
    killedBy: ["engine/commands/signals", "no filter times out a wait, but an ID does"],
  },
  {
    bug: "a task's handle signals another task's job",
    file: "src/api/jobs/signal-job.ts",
    from: "task !== undefined",
    to: "false",
    killedBy: [
      "app/request-data",
      "a signal's name is only a name, its value is only data, and it stays within its handle",
    ],
  },
];
