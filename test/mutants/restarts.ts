import type { Mutant } from "./mutant.ts";

const applyFile = "src/core/apply/steps/apply-restart.ts";
const modelFile = "src/core/model/runs/restart.ts";
const unit = "core/apply/apply-restart";
const api = "engine/commands/restarts";

/** Bugs that let progress outlive its payload, or that make a restart forget too much or too little. */
export const restarts: readonly Mutant[] = [
  {
    bug: "restart: a running job is sent back",
    file: applyFile,
    from: 'if (run?.state === "running") return jobRunning;',
    to: "",
    killedBy: [unit, "lost a race"],
  },
  {
    bug: "restart: an edit keeps progress unasked",
    file: applyFile,
    from: "hasProgress(progress) ? jobHasProgress",
    to: "false ? jobHasProgress",
    killedBy: [unit, "lost a race"],
  },
  {
    bug: "restart: a move ends a wait",
    file: "src/core/apply/items/apply-item.ts",
    from: "restart, isMove)",
    to: "restart)",
    killedBy: [unit, "lost a race"],
  },
  {
    bug: "restart: a ledger outgrows an import",
    file: applyFile,
    from: "? undefined : tooManyRestarts",
    to: "? undefined : undefined",
    killedBy: [unit, "an import would refuse"],
  },
  {
    bug: "restart: new keys use up the room for steps",
    file: "src/core/model/runs/ledger.ts",
    from: "else if (isForRestarts(entry))",
    to: "else if (false)",
    killedBy: [unit, "at its limit"],
  },
  {
    bug: "restart: a parallel step is forgotten",
    file: modelFile,
    from: " && seenBy(entry) > position",
    to: "",
    killedBy: [unit, "spares a parallel step"],
  },
  {
    bug: "restart: a later step that no error names keeps its key",
    file: modelFile,
    from: '[["", next], ...spared]',
    to: "[[step, next], ...spared]",
    killedBy: [api, "no error names"],
  },
  {
    bug: "restart: an unfinished parallel step gets a new key",
    file: "src/handler/steps/step-writer.ts",
    from: "[...started, ...entries]",
    to: "entries",
    killedBy: [api, "no error names"],
  },
  {
    bug: "restart: an unreceived signal is kept",
    file: modelFile,
    from: "|| received.has(name)",
    to: "|| true",
    killedBy: [unit, "spares a parallel step"],
  },
  {
    bug: "restart: from rewinds a loop",
    file: modelFile,
    from: "?? 0) <= 1",
    to: "?? 0) <= 9",
    killedBy: [unit, "single waits"],
  },
  {
    bug: "restart: a stored failure is replayed",
    file: "src/core/plan/change-plans.ts",
    from: "isDead && restart === undefined",
    to: "false",
    killedBy: [unit, "stored failure"],
  },
  {
    bug: "restart: a timer's new payload gets the old one's steps",
    file: "src/core/apply/items/apply-item.ts",
    from: "lendItemPayload(state, itemIndex, payload)",
    to: "void 0",
    killedBy: [unit, "whatever its size"],
  },
  {
    bug: "restart: a timer's job never gets the new payload",
    file: "src/core/apply/runs/finish-run.ts",
    from: "if (isPayloadOnLoan)",
    to: "if (false)",
    killedBy: [unit, "without progress"],
  },
  {
    bug: "restart: a declaration changes the payload under its steps",
    file: "src/engine/commands/edited-progress.ts",
    from: "if (isLostValue(stored))",
    to: "if (true)",
    killedBy: [api, "declared"],
  },
  {
    bug: "restart: a dead job shows forgotten steps",
    file: "src/api/jobs/job-row.ts",
    from: "job.kept ?? run",
    to: "run",
    killedBy: [api, "shows its edit"],
  },
  {
    bug: "restart: a prefetched job can't be edited",
    file: "src/engine/commands/schedules.ts",
    from: "isRefusedByPrefetch(engine, existing, error)",
    to: "false",
    killedBy: ["engine/scheduling/app-prefetch", "with its updated payload"],
  },
];
