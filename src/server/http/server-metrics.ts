/** The metrics of a server in the text format of Prometheus, version 0.0.4. docs/http-api.md lists them. */

import { routes } from "../../api/routes.ts";
import type { ApiMetrics, ApiStatus, Histogram, TenantFigures } from "../../api/server-figures.ts";
import { Buckets } from "../../api/server-figures.ts";

/** Figures of the process and its HTTP server. */
export interface ProcessFigures {
  readonly version: string;
  readonly requests: RequestTally;
  readonly connections: number;
  readonly residentBytes: number;
  readonly cpuSeconds: number;
}

/** The metrics of one tenant. */
export function tenantMetricsText(figures: TenantFigures, { state }: ApiStatus): string {
  const { timers, running, waiting, workersAlive, workersWaiting } = figures;
  return [
    metric("gauge", "kron_ready", "Whether the server accepts changes.", state === "ready" ? 1 : 0),
    metric("gauge", "kron_timers", "Timers, also those that have ended.", timers),
    metric("gauge", "kron_attempts_running", "Running attempts.", running),
    metric("gauge", "kron_runs_waiting", "Due runs that wait for a worker or a slot.", waiting),
    metric("gauge", "kron_workers", "Workers that send heartbeats.", workersAlive),
    metric("gauge", "kron_workers_waiting", "Workers that wait for work.", workersWaiting),
  ].join("");
}

/** All metrics. */
export function metricsText(api: ApiMetrics, status: ApiStatus, own: ProcessFigures): string {
  const { journal } = api;
  const events = Object.entries(api.events).map(([type, value]) => ({ labels: { type }, value }));
  const running = [
    { labels: { where: "server" }, value: api.runningHere },
    { labels: { where: "workers" }, value: api.runningWithWorkers },
  ];
  const flag = (isSo: boolean): number => (isSo ? 1 : 0);
  return [
    metric("gauge", "kron_info", "The version of Kron.", [{ labels: { version: own.version }, value: 1 }]),
    metric("gauge", "kron_ready", "Whether the server accepts changes.", flag(status.state === "ready")),
    metric("gauge", "kron_leader", "Whether this node is the leader.", flag(status.role === "leader")),
    metric("gauge", "kron_timers", "Timers, also those that have ended.", api.timers),
    metric("gauge", "kron_attempts_running", "Running attempts.", running),
    metric("gauge", "kron_runs_waiting", "Due runs that wait for a worker or a slot.", api.waiting),
    metric("counter", "kron_events_total", "Events by type.", events),
    metric("counter", "kron_missed_occurrences_total", "Occurrences missed or skipped.", api.missedOccurrences),
    histogram("kron_lateness_seconds", "From the due time to the first attempt.", api.latenessSeconds),
    histogram("kron_attempt_seconds", "How long attempts took.", api.attemptSeconds),
    metric("gauge", "kron_workers", "Workers that send heartbeats.", api.workersAlive),
    metric("gauge", "kron_workers_waiting", "Workers that wait for work.", api.workersWaiting),
    metric("counter", "kron_journal_entries_total", "Entries in the journal.", journal.entries),
    metric("gauge", "kron_journal_pending_entries", "Entries that wait for the disk.", journal.pendingEntries),
    metric("gauge", "kron_journal_pending_bytes", "Bytes that wait for the disk.", journal.pendingBytes),
    metric("gauge", "kron_journal_writable", "Whether the disk accepts writes.", flag(journal.isWritable)),
    metric("counter", "kron_http_requests_total", "Requests by route and status.", own.requests.counts),
    histogram("kron_http_request_seconds", "Requests that do not wait for work.", own.requests.seconds.read()),
    metric("gauge", "kron_http_connections", "Open connections.", own.connections),
    metric("gauge", "process_resident_memory_bytes", "Resident memory.", own.residentBytes),
    metric("counter", "process_cpu_seconds_total", "Time on the processor.", own.cpuSeconds),
    metric("gauge", "process_start_time_seconds", "When the server started.", status.startedAtMs / 1_000),
  ].join("");
}

const boundsSeconds = [0.001, 0.0025, 0.005, 0.01, 0.025, 0.05, 0.1, 0.25, 0.5, 1, 5] as const;
/** Requests that wait for something say nothing about the speed of the server. */
const waiting: ReadonlySet<string> = new Set([routes["worker.poll"].id, routes.events.id]);

/** Counts requests by route and status. */
export class RequestTally {
  readonly #counts = new Map<string, { readonly route: string; readonly status: number; count: number }>();
  /** The durations of requests that did not wait for something. */
  readonly seconds = new Buckets(boundsSeconds);

  /** Counts a request. `route` is its name in the OpenAPI document, or `none`. */
  add(route: string, status: number, tookMs: number): void {
    const key = `${route} ${status}`;
    const counted = this.#counts.get(key);
    if (counted === undefined) this.#counts.set(key, { route, status, count: 1 });
    else counted.count += 1;
    if (!waiting.has(route)) this.seconds.add(tookMs / 1_000);
  }

  /** The counts with their labels. */
  get counts(): readonly Sample[] {
    return [...this.#counts.values()].map(({ route, status, count }) => ({
      labels: { route, status: String(status) },
      value: count,
    }));
  }
}

/** One series of a metric. */
export interface Sample {
  readonly labels?: Readonly<Record<string, string>>;
  readonly value: number;
}

/** A counter or gauge with its help, and one line for each sample. */
function metric(kind: "counter" | "gauge", name: string, help: string, samples: number | readonly Sample[]): string {
  const lines = typeof samples === "number" ? [{ value: samples }] : samples;
  return heading(kind, name, help) + lines.map((sample) => line(name, sample)).join("");
}

/** A histogram with cumulative buckets. */
function histogram(name: string, help: string, { bounds, counts, sum }: Histogram): string {
  let total = 0;
  const buckets = counts.map((count, index) => {
    total += count;
    return line(`${name}_bucket`, { labels: { le: String(bounds[index] ?? "+Inf") }, value: total });
  });
  const ends = line(`${name}_sum`, { value: sum }) + line(`${name}_count`, { value: total });
  return heading("histogram", name, help) + buckets.join("") + ends;
}

function heading(kind: string, name: string, help: string): string {
  return `# HELP ${name} ${help}\n# TYPE ${name} ${kind}\n`;
}

function line(name: string, { labels = {}, value }: Sample): string {
  const pairs = Object.entries(labels).map(([label, text]) => `${label}="${escaped(text)}"`);
  return `${name}${pairs.length === 0 ? "" : `{${pairs.join(",")}}`} ${value}\n`;
}

function escaped(text: string): string {
  return text.replace(/[\\"\n]/g, (found) => (found === "\n" ? "\\n" : `\\${found}`));
}
