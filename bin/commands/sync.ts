/** `kron sync`: makes the recorded timers match the configuration. */

import { syncTimers } from "../../src/config/sync.ts";
import { answer } from "../answer.ts";
import type { CommandContext, Options } from "../context.ts";
import { CommandError, ExitCode, type ExitCodeValue } from "../exit-codes.ts";
import { type ConfigOptions, commandConfig } from "./command-config.ts";
import { atService } from "./installed-services.ts";
import { printSteps, stepCounts, stepsJson } from "./sync-report.ts";
import { withStore } from "./timer-store.ts";

/** Syncs, or prints the changes. */
export async function sync(
  given: CommandContext,
  options: ConfigOptions & Options<never, "dryRun" | "prune" | "adopt" | "allowEmpty">,
): Promise<ExitCodeValue> {
  const { dryRun = false, prune = false, adopt = false, allowEmpty = false } = options;
  const config = await commandConfig(given, options);
  if (config.file === undefined) {
    const hint = "Create one, or give its path with --config";
    throw new CommandError(ExitCode.USAGE, "Expected a configuration in the working directory, got none", hint);
  }
  if (prune && config.timers.length === 0 && !allowEmpty) {
    const message = `Expected timers in ${config.file} before others are pruned, got none`;
    throw new CommandError(ExitCode.USAGE, message, "To cancel all timers, add --allow-empty");
  }
  const { source, timers } = config;
  const configured = { ...given, dataDir: config.dataDir };
  const context = config.layers.has("dataDir") || given.store !== undefined ? configured : atService(configured);
  const { dataDir } = context;
  const request = { dataDir, source, timers, prune, adopt, isDryRun: dryRun, onRefused: "stop" } as const;
  const result = await withStore(context, dryRun, (store) => syncTimers(request, store));
  const facts = {
    source,
    isDryRun: dryRun,
    isDone: result.isDone,
    counts: stepCounts(result),
    steps: stepsJson(result),
  };
  answer(context, facts, () => printSteps(context, result));
  return result.steps.some(({ kind }) => kind === "refuse") ? ExitCode.FAILURE : ExitCode.OK;
}
