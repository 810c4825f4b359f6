/** The metrics of a server: those of its runtime, and those of its requests. docs/metrics.md lists them. */

import type { ServerApi } from "../../api/engine-api.ts";
import { loadMetrics } from "../../api/metrics.ts";
import {
  counter,
  gauge,
  histogram,
  metricsText,
  processMetrics,
  readyMetric,
  roleMetrics,
} from "../../api/metrics-text.ts";
import type { Sample } from "../../api/results.ts";
import { routes } from "../../api/routes.ts";
import { Buckets } from "../../api/server-figures.ts";
import type { Tenant } from "../../core/ids.ts";

/** Figures of the HTTP server. */
export interface HttpFigures {
  readonly requests: RequestTally;
  readonly connections: number;
}

/** The text for Prometheus: everything, or only what belongs to a tenant. */
export async function serverMetrics(
  api: ServerApi,
  own: HttpFigures,
  tenant: Tenant | undefined,
  maxTimers?: number,
): Promise<string> {
  const metrics = await api.ask("runtime.metrics", { tenant: tenant === null ? "" : tenant, maxTimers });
  const { state, role, startedAtMs } = api.status();
  if (tenant !== undefined) {
    return metricsText([readyMetric(state === "ready"), ...loadMetrics(await api.tenantFigures(tenant)), ...metrics]);
  }
  return metricsText([
    ...roleMetrics(state === "ready", role === "leader"),
    ...metrics,
    counter("kron_http_requests_total", "Requests by route and status.", own.requests.counts),
    histogram("kron_http_request_seconds", "Requests that do not wait for work.", own.requests.seconds.read()),
    gauge("kron_http_connections", "Open connections.", own.connections),
    ...processMetrics(startedAtMs),
  ]);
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
