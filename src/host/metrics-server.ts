/** The standalone metrics endpoint behind the `metrics` option. It requires no token and serves nothing else. */

import { once } from "node:events";
import type { IncomingMessage } from "node:http";
import { Socket } from "node:net";
import { hostname } from "node:os";
import { executeOperation } from "../api/handlers.ts";
import type { ServedRuntime } from "../api/shared/served-runtime.ts";
import { formatMetrics, processMetrics, roleMetrics } from "../api/telemetry/metrics.ts";
import { serverStatus, statsOf } from "../api/telemetry/server-stats.ts";
import { parseInput } from "../contract/params.ts";
import { formatAddress, type NetworkAddress, toNumberIfNumeric } from "../core/options/option-parser.ts";
import type { Logger } from "../ports.ts";
import { isKronError, KronError, messageOf } from "../primitives/errors.ts";
import { isAllowedHostName } from "../server/http/gate.ts";
import { httpLimits } from "../server/http/http-limits.ts";
import { createHttpServer } from "../server/http/node-server.ts";
import { systemClock } from "../system/system.ts";

/** Returns the output of `kron.metrics()`. */
export type MetricsSource = (options: { readonly maxTimers?: number | undefined }) => Promise<string>;

/** Each scrape scans all items, and keeps going if its client disconnects. */
const maxConcurrentScrapes = 16;
const limits = { ...httpLimits, unauthenticated: { maxConnections: 64, timeoutMs: 60_000 } };
/** Names that public DNS can't resolve, so a website can't rebind them: `app`, `app.local`, `host.docker.internal`. */
const privateHost = /^([\w-]+|[\w.-]+\.(local|internal))(:\d+)?$/i;

/**
 * Starts listening, without keeping the process alive, and resolves to a function that stops the server. Rejects with
 * `KRON_LISTEN_FAILED`. `extraHostNames` are accepted in the `Host` header, along with this machine's own names.
 */
export async function serveMetrics(
  address: NetworkAddress,
  source: MetricsSource,
  logger: Pick<Logger, "info" | "warn">,
  extraHostNames: readonly string[] = [],
): Promise<() => void> {
  const startedAtMs = systemClock().nowMs();
  const hostNames = new Set([address.host, hostname(), ...extraHostNames].map((name) => name.toLowerCase()));
  let scrapes = 0;

  const respond = async ({
    method,
    url = "",
    headers: { host },
  }: IncomingMessage): Promise<readonly [status: number, text: string]> => {
    if (!isAllowedHostName(host, hostNames) && !privateHost.test(host ?? "")) {
      return [421, "Unknown host name. Scrape by IP address, or use this name in the metrics address.\n"];
    }

    const [path, query] = url.split("?", 2);
    if (path !== "/metrics" || (method !== "GET" && method !== "HEAD")) return [404, "Not found. Use GET /metrics\n"];
    if (scrapes >= maxConcurrentScrapes) return [503, `Too many concurrent scrapes (limit: ${maxConcurrentScrapes})\n`];

    scrapes += 1;
    try {
      const maxTimers = toNumberIfNumeric(new URLSearchParams(query).get("max_timers") ?? undefined);
      const text = await source(parseInput("runtime.metrics", { maxTimers }));
      return [200, text + formatMetrics(processMetrics(startedAtMs))];
    } catch (error) {
      return [isKronError(error, "KRON_OPTION_INVALID") ? 400 : 503, `${messageOf(error)}\n`];
    } finally {
      scrapes -= 1;
    }
  };

  const headers = {
    "content-type": "text/plain; version=0.0.4; charset=utf-8",
    "x-content-type-options": "nosniff",
    connection: "close",
  };
  const server = createHttpServer(
    (request, response) =>
      void respond(request).then(([status, text]) => response.writeHead(status, headers).end(text)),
    undefined,
    limits,
  );
  // A replayed request arrives on a plain stream instead of a socket (see `createHttpServer`).
  server.on("connection", (socket) => socket instanceof Socket && socket.unref());

  try {
    await once(server.listen(address.port, address.host), "listening");
  } catch (cause) {
    const message = `Cannot listen on ${formatAddress(address)} for metrics: ${messageOf(cause)}`;
    throw new KronError("KRON_LISTEN_FAILED", message, { cause, hint: "Give each process its own port" });
  }
  server.unref().on("error", (err) => logger.warn({ err }, "The metrics server failed to accept a connection"));

  const { port } = server.address() as { readonly port: number };
  logger.info({ url: `http://${formatAddress({ ...address, port })}/metrics` }, "Serving metrics");
  return () => server.close().closeAllConnections();
}

/** Like `serveMetrics`, for a supervisor or a server. */
export function serveRuntimeMetrics(
  address: NetworkAddress,
  runtime: ServedRuntime,
  logger: Pick<Logger, "info" | "warn">,
  extraHostNames: readonly string[] = [],
): Promise<() => void> {
  statsOf(runtime);
  const source: MetricsSource = async (options) => {
    const metrics = await executeOperation(runtime, "runtime.metrics", options, null);
    const { phase } = runtime.engine;
    return formatMetrics([...roleMetrics(serverStatus(runtime).state === "ready", phase !== "following"), ...metrics]);
  };
  return serveMetrics(address, source, logger, extraHostNames);
}
