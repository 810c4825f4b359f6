/** The Prometheus metrics, from the calls to `gauge()`, `counter()` and `histogram()` in the source. */

import { readdirSync, readFileSync } from "node:fs";
import { blocks, code, table } from "./markdown.ts";

/** Each metric goes in the first section that matches its name. */
const sections = {
  Health: /^kron_health_/,
  "Per timer": /^kron_timer_/,
  "Per task": /^kron_task_/,
  "Per queue": /^kron_queue_/,
  Runtime: /./,
};

const definition = /\b(gauge|counter|histogram)\(\s*"((?:kron|process)_\w+)",\s*(?:"([^"]+)")?/g;

/** Renders the page. */
export function metricsPage(): string {
  const metrics = readdirSync("src", { recursive: true, encoding: "utf8" })
    .filter((path) => path.endsWith(".ts"))
    .flatMap((path) => [...readFileSync(`src/${path}`, "utf8").matchAll(definition)])
    .map(([, type = "", name = "", help]) => {
      if (help === undefined) throw new Error(`The help text of ${name} must be a string literal`);
      return { name, type, help, section: Object.entries(sections).find(([, pattern]) => pattern.test(name))?.[0] };
    })
    .sort((a, b) => (a.name < b.name ? -1 : 1));
  return blocks(
    "# Metrics reference",
    "See [Metrics](../operations/metrics.md) for how to scrape them, and for the labels and limits of per-timer and per-task series.",
    ...Object.keys(sections).flatMap((title) => [
      `## ${title}`,
      table(
        ["Metric", "Type", "Description"],
        metrics.filter(({ section }) => section === title).map(({ name, type, help }) => [code(name), type, help]),
      ),
    ]),
  );
}
