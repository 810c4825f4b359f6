/** Defines `kron search`. */

import type { KronCommand } from "../../command.ts";

export function addSearchCommand(program: KronCommand): void {
  program
    .command("search [words...]")
    .description("Search runs and jobs, newest first")
    .experimental()
    .option("-n, --limit <count>", "Maximum number of results (default: 100)")
    .option("-l, --long", "Show full details, including attempts, process, and log lines")
    .option("--cursor <cursor>", "Continue a previous search")
    .note(
      "Keywords: dead, succeeded, cancelled, missed, skipped, finished, dismissed, scheduled, paused, blocked, waiting, running, retrying, late.",
    )
    .note(
      "Filters: task:mail group:acme tag:customer:4711 id:mail:17 id:mail:* error:timeout since:yesterday until:2h late:5m.",
    )
    .note(
      "Plain words are matched against IDs, tasks, tags, errors, payloads, and log lines. A single result is shown in full.",
    )
    .example("kron search 4711", "Find everything that mentions 4711")
    .example('kron search "dead mail since:yesterday"', "Find dead runs since yesterday that mention mail")
    .example("kron search tag:customer:4711 --long", "Show full details for the jobs with a tag")
    .handler(() => import("./search.ts"), "search");
}
