/** Writes the results as bench/RESULTS.md, bench/TABLES.md, a chart, and the marked blocks in the docs. */

import { mkdirSync, readFileSync, writeFileSync } from "node:fs";
import { dirname, join } from "node:path";
import { repositoryPath } from "../../scripts/harness/repository-path.ts";
import { peers } from "../peers/peers.ts";
import { rateColumns } from "../throughput.ts";
import type { Workload } from "../workload.ts";
import { drawChart } from "./chart.ts";
import { renderFrontPage, renderHeadlines } from "./front-page.ts";
import { type Results, summarize } from "./results.ts";
import { renderSizing } from "./sizing.ts";
import { renderTablesPage } from "./tables-page.ts";

const chartTitle = "Jobs per second with 2 KB payloads, in a warm process (higher is better)";
const chartPath = "docs/images/bench-throughput.svg";
const markedBlock = /(?<=<!-- bench:start.*-->\n)[\s\S]*(?=<!-- bench:end -->)/;

/** Writes the files under `root`. Workloads without results are marked as not measured. */
export function writeReport(root: string, workloads: readonly Workload[], results: Results): void {
  const write = (path: string, text: string): void => {
    mkdirSync(dirname(join(root, path)), { recursive: true });
    writeFileSync(join(root, path), text);
  };

  const panels = Object.entries(rateColumns).map(([column, { title, unit }]) => ({
    title,
    unit,
    summaryOf: (peer: string) => summarize(results, "payloads-2kb", peer, column),
  }));
  write(chartPath, drawChart(chartTitle, Object.keys(peers), panels));

  const chartImage = `![${chartTitle}. The full tables have the same data.](../${chartPath})`;
  write("bench/RESULTS.md", `${renderFrontPage(workloads, results, chartImage)}\n`);
  write("bench/TABLES.md", `${renderTablesPage(workloads, results)}\n`);

  const blocks = {
    "README.md": renderHeadlines(workloads, results),
    "docs/operations/postgres.md": renderSizing(results),
  };
  for (const [path, block] of Object.entries(blocks)) {
    const text = readFileSync(repositoryPath(path), "utf8");
    if (!markedBlock.test(text)) throw new Error(`${path} has no <!-- bench:start --> and <!-- bench:end --> markers`);
    write(
      path,
      text.replace(markedBlock, () => `\n${block}\n\n`),
    );
  }
}
