/** Serves the metrics of a runtime at an address of their own, for the option `metrics`. It needs no token, and offers nothing else. */

import { once } from "node:events";
import { createServer, type IncomingMessage } from "node:http";
import { carryOut } from "../api/implementations.ts";
import { metricsText, processMetrics, roleMetrics } from "../api/metrics.ts";
import { readInput } from "../api/params.ts";
import type { ServedRuntime } from "../api/served-runtime.ts";
import { figuresOf } from "../api/server-figures.ts";
import { isKronError, KronError, messageOf } from "../core/errors.ts";
import { addressText, type NetworkAddress, numberIn } from "../core/options/option-reader.ts";
import type { Logger } from "../ports.ts";
import { systemClock } from "../system/system.ts";

/** Gives the text of `kron.metrics()`. */
export type MetricsSource = (options: { readonly maxTimers?: number | undefined }) => Promise<string>;

const connectionsMax = 16;
const timeoutMs = 30_000;

/** Listens, without keeping the process running. Resolves with a function that ends this. Rejects with `KRON_LISTEN_FAILED`. */
export async function serveMetrics(
  address: NetworkAddress,
  source: MetricsSource,
  logger: Pick<Logger, "info" | "warn">,
): Promise<() => void> {
  const startedAtMs = systemClock().nowMs();
  const answer = async ({ method, url = "" }: IncomingMessage): Promise<readonly [status: number, text: string]> => {
    const [path, query] = url.split("?", 2);
    if (path !== "/metrics" || (method !== "GET" && method !== "HEAD")) return [404, "Expected GET /metrics\n"];
    try {
      const maxTimers = numberIn(new URLSearchParams(query).get("max_timers") ?? undefined);
      return [
        200,
        (await source(readInput("runtime.metrics", { maxTimers }))) + metricsText(processMetrics(startedAtMs)),
      ];
    } catch (error) {
      return [isKronError(error, "KRON_OPTION_INVALID") ? 400 : 503, `${messageOf(error)}\n`];
    }
  };
  const server = createServer((request, response) => {
    const headers = { "content-type": "text/plain; version=0.0.4; charset=utf-8", "x-content-type-options": "nosniff" };
    void answer(request).then(([status, text]) => response.writeHead(status, headers).end(text));
  });
  // One request on each connection, so that the limit of connections also limits the work.
  Object.assign(server, { maxConnections: connectionsMax, maxRequestsPerSocket: 1, timeout: timeoutMs });
  Object.assign(server, { headersTimeout: timeoutMs, requestTimeout: timeoutMs });
  server.on("connection", (socket) => socket.unref());
  try {
    await once(server.listen(address.port, address.host), "listening");
  } catch (cause) {
    const message = `Cannot listen on ${addressText(address)} for metrics: ${messageOf(cause)}`;
    throw new KronError("KRON_LISTEN_FAILED", message, { cause, hint: "Give each process a port of its own" });
  }
  server.unref().on("error", (err) => logger.warn({ err }, "A request for metrics failed"));
  const { port } = server.address() as { readonly port: number };
  logger.info({ url: `http://${addressText({ ...address, port })}/metrics` }, "Metrics are served");
  return () => server.close().closeAllConnections();
}

/** As `serveMetrics`, for a supervisor or a server. */
export function serveOwnMetrics(
  address: NetworkAddress,
  runtime: ServedRuntime,
  logger: Pick<Logger, "info" | "warn">,
): Promise<() => void> {
  figuresOf(runtime);
  const source: MetricsSource = async (options) => {
    const metrics = await carryOut(runtime, "runtime.metrics", options);
    const { ledger, state } = runtime.engine;
    return metricsText([
      ...roleMetrics(runtime.phase() === "running" && ledger.isWritable, state !== "following"),
      ...metrics,
    ]);
  };
  return serveMetrics(address, source, logger);
}
