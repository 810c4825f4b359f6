/** bench/RESULTS.md: Kron beside the best peer for each figure, and the method. The README has its first few rows. */

import { peers } from "../peers/peers.ts";
import { formatTable } from "../stats.ts";
import { sampleCount, type Workload } from "../workload.ts";
import { type Comparison, compare, type Figure, figures, headlines } from "./figures.ts";
import { formatMultiple } from "./pairs.ts";
import { formatSummary, generatedNotice, notMeasured, type Results, singleSampleMark } from "./results.ts";

const columnTitles = ["", "Kron", "Best peer", "Which", "Kron's multiple"];

export function renderFrontPage(workloads: readonly Workload[], results: Results, chartImage: string): string {
  const rows = Object.entries(figures).flatMap(([heading, group]) => [
    [`**${heading}**`, "", "", "", ""],
    ...compareAll(group, workloads, results).map((comparison) => {
      const link = `[${comparison.figure.title}](TABLES.md#${anchorOf(comparison.workload.title)})`;
      return [link, ...cellsOf(comparison)];
    }),
  ]);

  return [
    "# Benchmarks",
    generatedNotice,
    `Kron beside the best of the other queues that we ran for each figure. A multiple is the median of paired rounds, with their range. It's level if
that includes 1, and a loss is in bold. Jobs have 2 KB payloads, run 64 at a time, and are synced to disk, unless a row says otherwise. Each row links to its workload in [Every benchmark](TABLES.md).`,
    formatTable(columnTitles, rows),
    "Where a row's workload is _Every way of running Kron_, BullMQ is the only peer.",
    chartImage,
    "## Method",
    `These numbers measure a queue's overhead, not real work. They come from shared virtual machines, whose speed can vary by a factor of two or three from minute to minute.
So in each round, the queues take turns, and Kron's figure is divided by its peer's from the same round. Compare those multiples, rather than one
row's figures with another's. They also depend on the processor, so measure on your own hardware.`,
    `A figure is the median of at least ${sampleCount} samples, unless it's marked ${singleSampleMark}, which means that it's a single sample. The full tables also have each median's
range. Every row starts in a fresh process on empty storage. For throughput, so does each sample. A workload that takes all of a row's samples in one
process is paired by their order, so its range says less.`,
    ...renderRuns(workloads, results),
    `PostgreSQL has its default settings, apart from allowing more connections. Each queue has its default connection pool, which limits how many
enqueues can share a sync in pg-boss and Graphile Worker. Graphile Worker deletes finished jobs, while Kron records them in its history. A queue
whose jobs don't survive a power loss is only in the full tables and the chart.`,
    renderPeers(),
    "## Run them yourself",
    `In a clone, install Redis, PostgreSQL, and a C compiler, and run \`npm run bench\` on an idle Linux machine. It installs the other
queues, and Bun, in a temporary directory. To run only some workloads, name their files in \`bench/workloads\`, as in \`npm run bench -- steady routes\`.
The raw samples are in \`bench/results.json\`. To compare your checkout with a commit in the same way, add \`--against <commit>\`.`,
    "Two slower benchmarks run separately: `node dist/bench/ui.js` for the dashboard, and `node dist/bench/board.js` for SD card wear.",
  ].join("\n\n");
}

export function renderHeadlines(workloads: readonly Workload[], results: Results): string {
  const comparisons = compareAll(headlines, workloads, results);
  const machine = results.workloads[comparisons[0]?.workload.name ?? ""]?.machine;
  if (machine === undefined) return notMeasured;

  const rows = comparisons.map((comparison) => [comparison.figure.title, ...cellsOf(comparison)]);
  const roundCount = Math.min(...comparisons.map(({ multiple }) => multiple.count));
  return `Medians of ${roundCount} paired rounds, for 2 KB jobs, 64 at a time, each synced to disk, on ${machine.description}.\n\n${formatTable(columnTitles, rows)}`;
}

function compareAll(group: readonly Figure[], workloads: readonly Workload[], results: Results): Comparison[] {
  return group.flatMap((figure) => compare(figure, workloads, results) ?? []);
}

function cellsOf({ figure, workload, kron, peer, peerTitle, multiple }: Comparison): string[] {
  const unit = workload.columns[figure.column]?.unit;
  return [formatSummary(kron, unit), formatSummary(peer, unit), peerTitle, formatMultiple(multiple)];
}

function anchorOf(heading: string): string {
  return heading
    .toLowerCase()
    .replace(/[^\w -]/g, "")
    .replaceAll(" ", "-");
}

function renderPeers(): string {
  const rows = Object.values(peers).map(({ title, packages, settings, skipsSync }) => [
    title,
    packages[0]?.split("@")[1] ?? "See above",
    skipsSync ? "No" : "Yes",
    settings,
  ]);
  const titles = ["Queue", "Version", "Jobs survive power loss", "Changes from the defaults, besides concurrency"];
  return formatTable(titles, rows, titles.length);
}

/** Returns a paragraph for each run that the results come from. */
function renderRuns(workloads: readonly Workload[], results: Results): string[] {
  const titlesByRun = new Map<string, string[]>();
  for (const { name, title } of workloads) {
    const result = results.workloads[name];
    if (result === undefined) continue;
    const { description, servers } = result.machine;
    const run = `Measured on ${result.date}, with Kron as of ${result.commit}: ${description}.\n${servers} run on the same machine.`;
    titlesByRun.set(run, [...(titlesByRun.get(run) ?? []), title]);
  }

  if (titlesByRun.size === 1) return [...titlesByRun.keys()];
  return [...titlesByRun].map(([run, titles]) => `**${titles.join("; ")}.**\n${run}`);
}
