import type { Mutant } from "./mutant.ts";

const scan = "src/api/health/workload-scan.ts";
const ahead = "src/api/health/wait-ahead.ts";
const apply = "src/core/apply/runs/end-attempt.ts";
const tests = "api/health/resumed-jobs.integration";

/** Bugs in how the health checks judge jobs that wait or resume. */
export const health: readonly Mutant[] = [
  {
    bug: "progress hides failures",
    file: scan,
    from: "failingSinceMsOf(run, untilMs)",
    to: "never",
    killedBy: [tests, "progress doesn't hide"],
  },
  {
    bug: "progress hides crashes",
    file: scan,
    from: "message === processExitedMessage",
    to: "false",
    killedBy: [tests, "a moving cursor hides"],
  },
  {
    bug: "deploys count as crashes",
    file: scan,
    from: "isFailureOrCrash(failure)",
    to: "true",
    killedBy: [tests, "a moving cursor hides"],
  },
  {
    bug: "a job that has recovered stays late",
    file: scan,
    from: "nowMs - toMs <= toMs - fromMs",
    to: "true",
    killedBy: [tests, "progress doesn't hide"],
  },
  {
    bug: "failures from before a wait still count",
    file: scan,
    from: "fromMs >= triedSinceMs",
    to: "true",
    killedBy: [tests, "a few failures"],
  },
  {
    bug: "expect.within hides a missing handler",
    file: scan,
    from: "check.hasProcess ? limitMs : noProcessMs",
    to: "limitMs",
    killedBy: [tests, "expect.within excuses"],
  },
  {
    bug: "a busy handler counts as missing",
    file: scan,
    from: "check.hasProcess ? limitMs : noProcessMs",
    to: "noProcessMs",
    killedBy: [tests, "expect.within excuses"],
  },
  {
    bug: "a deploy counts as a missing handler",
    file: scan,
    from: "this.#nowMs - check.tally.lastStartedAtMs <= noProcessMs",
    to: "false",
    killedBy: [tests, "expect.within excuses"],
  },
  {
    bug: "a timer's waiting job pages",
    file: ahead,
    from: "ahead.triedSinceMs === 0",
    to: "false",
    killedBy: [tests, "doesn't page, with"],
  },
  {
    bug: "an ordered job behind a wait pages",
    file: ahead,
    from: "holder !== undefined",
    to: "false",
    killedBy: [tests, "behind a wait is a warning"],
  },
  {
    bug: "a follow-up pages as the job ahead resumes",
    file: ahead,
    from: "hasSteps(ahead.metadata.ledger)",
    to: "false",
    killedBy: [tests, "behind a wait is a warning"],
  },
  {
    bug: "a job that hangs after a wait excuses the next",
    file: ahead,
    from: "isOnTime &&",
    to: "",
    killedBy: [tests, "hangs after a wait"],
  },
  {
    bug: "a job that can't resume excuses itself",
    file: ahead,
    from: "first === run",
    to: "false",
    killedBy: [tests, "can't resume is stuck"],
  },
  {
    bug: "a wait excuses jobs that aren't behind it",
    file: ahead,
    from: "own.groupState.queue.config.isOrdered",
    to: "true",
    killedBy: [tests, "may overlap it"],
  },
  {
    bug: "every long snooze is excused",
    file: apply,
    from: "isFresh &&",
    to: "",
    killedBy: [tests, "a long snooze"],
  },
  {
    bug: "a long snooze is excused past expect.within",
    file: apply,
    from: "state.definitionOf(run.itemIndex).expectMs === undefined",
    to: "true",
    killedBy: [tests, "a long snooze"],
  },
  {
    bug: "a wait counts as being tried",
    file: apply,
    from: "waitKey !== undefined || isExcusedSnooze",
    to: "isExcusedSnooze",
    killedBy: [tests, "a wait isn't late"],
  },
];
