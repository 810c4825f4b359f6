import type { Mutant } from "./mutant.ts";

/** Bugs that let a worker give a run more steps than a handler could. */
export const stepLimits: readonly Mutant[] = [
  {
    bug: "small saves add up to too many steps",
    file: "src/core/model/runs/open-ledger.ts",
    from: "!fits(usage, reservedBytes)",
    to: "false",
    killedBy: ["core/apply/apply-steps", "over its number of steps"],
  },
  {
    bug: "an import has too many steps",
    file: "src/core/model/runs/parse-ledger.ts",
    from: " && isWithinLimits(entries, format)",
    to: "",
    killedBy: ["core/apply/apply-steps", "over its number of steps"],
  },
  {
    bug: "a wait begins without room for its end",
    file: "src/engine/execution/result-recorder.ts",
    from: "!hasRoomForWait(run.metadata?.ledger, waitKey, this.#state.format)",
    to: "false",
    killedBy: ["client/signals.integration", "held to a handler's limits"],
  },
];
