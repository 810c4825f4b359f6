import { once } from "node:events";
import { createServer } from "node:http";
import { type AddressInfo, connect, type Socket } from "node:net";
import { fill, type Peer } from "../peers/peer.ts";
import { openPeer, peerRows } from "../peers/peers.ts";
import { quantile } from "../stats.ts";
import { measureDrain } from "../throughput.ts";
import type { Workload } from "../workload.ts";

const kilobytes = 2;
const requestIntervalMs = 2;
const connectionCount = 32;
const computeMs = 0.3;
/** These queues drain slowly, so they get a quarter of the jobs. */
const shortRows = ["plainjob", "bunqueue"];

export const workload: Workload = {
  name: "http-during-drain",
  title: "Your app's latency during a drain",
  description: `The process that drains a backlog of 2 KB jobs also serves a trivial HTTP route. A request is due every ${requestIntervalMs} ms, and its latency
runs from when it was due until the response is written, so a blocked event loop can't hide by delaying the client.

The process has already run 10,000 jobs. It then drains 15,000 whose handler only reads the payload, and 4,000 whose handler also computes
for ${computeMs} ms. To save time, plainjob and bunqueue get a quarter as many.`,
  columns: {
    empty: { title: "HTTP p99, empty handlers", unit: "ms" },
    computing: { title: `HTTP p99, handlers that compute for ${computeMs} ms`, unit: "ms" },
  },
  rows: peerRows(),
  async measure(row, context) {
    const peer = await openPeer(row, context);
    const scale = context.scale / (shortRows.includes(row) ? 4 : 1);
    const route = await Route.open();

    await fill(peer, Math.ceil(5_000 * scale), { kilobytes });
    await measureDrain(peer, Math.ceil(5_000 * scale));
    await measureRoute(peer, route, { count: Math.ceil(5_000 * scale), workMs: 0 });

    const empty = await measureRoute(peer, route, { count: Math.ceil(15_000 * scale), workMs: 0 });
    const computing = await measureRoute(peer, route, { count: Math.ceil(4_000 * scale), workMs: computeMs });
    return { empty, computing };
  },
};

/** Enqueues and drains a backlog, and resolves to the route's p99 latency during the drain. */
async function measureRoute(peer: Peer, route: Route, plan: { count: number; workMs: number }): Promise<number> {
  await fill(peer, plan.count, { kilobytes });
  await peer.analyze?.();

  let remaining = plan.count;
  let onDrained = (): void => undefined;
  const drained = new Promise<void>((resolve) => {
    onDrained = resolve;
  });
  const stop = await peer.work(async ({ items }) => {
    if (items === undefined) throw new Error("The payload has lost its items");
    // Requests start with the first job, so that a worker's idle startup doesn't dilute them.
    if (remaining === plan.count) route.startRequests();

    const endMs = performance.now() + plan.workMs;
    while (performance.now() < endMs);
    route.sendDue();
    if (--remaining === 0) onDrained();
  });

  await drained;
  const latenciesMs = await route.stopRequests();
  await stop();
  return quantile(latenciesMs, 0.99);
}

/**
 * A server and its client, which share this process and so its clock. Handlers call `sendDue` too, so that a request is
 * in the socket before the next poll, as it would be if it came from another process.
 */
class Route {
  readonly #sockets: Socket[] = [];
  #latenciesMs: number[] = [];
  #sentCount = 0;
  #nextDueMs = Number.POSITIVE_INFINITY;
  #interval: NodeJS.Timeout | undefined;
  #onResponse = (): void => undefined;

  static async open(): Promise<Route> {
    const route = new Route();
    const server = createServer({ keepAliveTimeout: 0, requestTimeout: 0, headersTimeout: 0 }, (request, response) => {
      response.end("ok");
      route.#latenciesMs.push(performance.now() - Number(request.url?.slice(1)));
      route.#onResponse();
    });
    await once(server.listen(0, "127.0.0.1"), "listening");

    const { port } = server.address() as AddressInfo;
    while (route.#sockets.length < connectionCount) {
      const socket = connect({ port, host: "127.0.0.1", noDelay: true }).resume();
      await once(socket, "connect");
      route.#sockets.push(socket);
    }
    return route;
  }

  startRequests(): void {
    this.#latenciesMs = [];
    this.#sentCount = 0;
    this.#nextDueMs = performance.now();
    this.#interval = setInterval(() => this.sendDue(), 1);
  }

  sendDue(): void {
    for (; this.#nextDueMs <= performance.now(); this.#nextDueMs += requestIntervalMs) {
      const socket = this.#sockets[this.#sentCount++ % connectionCount];
      socket?.write(`GET /${this.#nextDueMs} HTTP/1.1\r\nHost: localhost\r\n\r\n`);
    }
  }

  /** Resolves to the latencies once every request is answered, since a queue that never yields has answered none. */
  async stopRequests(): Promise<number[]> {
    clearInterval(this.#interval);
    this.#nextDueMs = Number.POSITIVE_INFINITY;
    while (this.#latenciesMs.length < this.#sentCount) {
      await new Promise<void>((resolve) => {
        this.#onResponse = resolve;
      });
    }
    return this.#latenciesMs;
  }
}
