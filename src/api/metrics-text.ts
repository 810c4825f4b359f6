/** Metrics as plain data, and as the text format of Prometheus, version 0.0.4. docs/metrics.md lists them. */

import { packageVersion } from "../system/version.ts";
import type { Metric, Sample } from "./results.ts";
import type { Histogram } from "./server-figures.ts";

/** A value that goes up and down. */
export function gauge(name: string, help: string, samples: number | boolean | readonly Sample[]): Metric {
  return { kind: "gauge", name, help, samples: typeof samples === "object" ? samples : [{ value: Number(samples) }] };
}

/** A value that only grows, until its process ends. */
export function counter(name: string, help: string, samples: number | readonly Sample[]): Metric {
  return { ...gauge(name, help, samples), kind: "counter" };
}

/** A histogram with cumulative buckets. */
export function histogram(name: string, help: string, { bounds, counts, sum }: Histogram): Metric {
  let total = 0;
  const buckets = counts.map((count, index): Sample => {
    total += count;
    return { suffix: "_bucket", labels: { le: String(bounds[index] ?? "+Inf") }, value: total };
  });
  const samples = [...buckets, { suffix: "_sum", value: sum }, { suffix: "_count", value: total }];
  return { kind: "histogram", name, help, samples };
}

/** What the process that answers says about its own role. */
export function roleMetrics(isReady: boolean, isLeader: boolean): Metric[] {
  return [
    gauge("kron_info", "The version of Kron.", [{ labels: { version: packageVersion() }, value: 1 }]),
    readyMetric(isReady),
    gauge("kron_leader", "Whether this process runs the timers.", isLeader),
  ];
}

/** The only one of `roleMetrics` that a tenant sees. */
export function readyMetric(isReady: boolean): Metric {
  return gauge("kron_ready", "Whether this process accepts changes.", isReady);
}

/** The metrics that every library for Prometheus has. */
export function processMetrics(startedAtMs: number): Metric[] {
  const { user, system } = process.cpuUsage();
  return [
    gauge("process_resident_memory_bytes", "Resident memory.", process.memoryUsage.rss()),
    counter("process_cpu_seconds_total", "Time on the processor.", (user + system) / 1e6),
    gauge("process_start_time_seconds", "When it started.", startedAtMs / 1_000),
  ];
}

/** The text for Prometheus. Metrics of the same name, as from the spaces of a store, become one. */
export function metricsText(metrics: readonly Metric[]): string {
  const byName = new Map<string, { readonly metric: Metric; readonly series: Map<string, number> }>();
  for (const metric of metrics) {
    const { name, samples } = metric;
    const series = byName.get(name)?.series ?? new Map<string, number>();
    byName.set(name, { metric, series });
    for (const { suffix = "", labels = {}, value } of samples) {
      const pairs = Object.entries(labels).map(([label, text]) => `${label}="${escaped(text)}"`);
      const key = `${name}${suffix}${pairs.length === 0 ? "" : `{${pairs.join(",")}}`}`;
      const before = series.get(key);
      series.set(key, before === undefined ? value : together(metric, before, value));
    }
  }
  let text = "";
  for (const [name, { metric, series }] of byName) {
    text += `# HELP ${name} ${metric.help}\n# TYPE ${name} ${metric.kind}\n`;
    for (const [key, value] of series) text += `${key} ${value}\n`;
  }
  return text;
}

/** Counts are added. Of times the latest or longest counts, and of flags the one that needs attention. */
function together({ name, kind }: Metric, one: number, other: number): number {
  if (name === "kron_journal_writable") return Math.min(one, other);
  return kind === "gauge" && /_seconds$|_paused$/.test(name) ? Math.max(one, other) : one + other;
}

function escaped(text: string): string {
  return text.replace(/[\\"\n]/g, (found) => (found === "\n" ? "\\n" : `\\${found}`));
}
