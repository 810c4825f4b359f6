/** The options of every command that reads a configuration. */

import { logLevels } from "../../src/core/log-levels.ts";
import type { KronCommand } from "../command.ts";

/** The values of `--durability` besides `group:<duration>`. */
export const durabilityWords = ["always", "everysec"] as const;

/** Adds these options to `command`. */
export function withConfig(command: KronCommand): KronCommand {
  return command
    .option("--config <file>", "the configuration (default: kron.config.{ts,js,mjs,json} in the working directory)")
    .hinted("--log-level <level>", "log this level and higher ones (KRON_LOG_LEVEL)", logLevels)
    .option("--concurrency <count>", "how many attempts run at a time (KRON_CONCURRENCY)")
    .hinted("--durability <how>", "always, group:<duration> or everysec (KRON_DURABILITY)", durabilityWords)
    .hinted("--profile <name>", "standard, or edge for small boards with SD cards (KRON_PROFILE)", ["standard", "edge"])
    .option(
      "--drain <duration>",
      "how long running attempts may take to finish at a shutdown (KRON_DRAIN; default: 10s)",
    );
}
