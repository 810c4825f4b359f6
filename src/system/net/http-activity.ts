/**
 * Tracks this process's `node:http` and `node:https` servers and their open requests through `diagnostics_channel`,
 * whichever framework created them. Node doesn't publish upgrades or HTTP/2 there, so a drain doesn't wait for those.
 */

import { channel } from "node:diagnostics_channel";
import type { ServerResponse } from "node:http";
import type { Server, Socket } from "node:net";

/** A request whose response hasn't ended. */
export interface OpenRequest {
  readonly response: ServerResponse;
  readonly server: Server;
}

interface RequestMessage extends OpenRequest {
  readonly socket: Socket;
}

/** Keyed by connection, because a pipelined response emits no event of its own if the client disconnects. */
const requests = new Map<Socket, Map<ServerResponse, Server>>();
const servers = new Set<Server>();
const ownServers = new WeakSet<Server>();
let trackerCount = 0;

const subscriptions = [
  [channel("tracing:net.server.listen:asyncStart"), (message: unknown) => onListen(message as { server: Server })],
  [channel("http.server.request.start"), (message: unknown) => onRequest(message as RequestMessage)],
  [channel("http.server.response.finish"), (message: unknown) => onFinish(message as RequestMessage)],
] as const;

/**
 * Starts tracking, and returns a function to call once to stop. A server that's already listening is detected on its
 * next request.
 */
export function trackHttpActivity(): () => void {
  trackerCount += 1;
  if (trackerCount === 1) for (const [source, listener] of subscriptions) source.subscribe(listener);

  return () => {
    trackerCount -= 1;
    if (trackerCount > 0) return;

    for (const [source, listener] of subscriptions) source.unsubscribe(listener);
    for (const responses of requests.values()) responses.clear();
    servers.clear();
  };
}

/**
 * Leaves one of Kron's servers out of `listeningServers`, since the application will never close it. Its requests still
 * count.
 */
export function markOwnServer(server: Server): void {
  ownServers.add(server);
}

/** The application's servers that are accepting connections. */
export function listeningServers(): Server[] {
  return [...servers].filter(({ listening }) => listening);
}

/** Omits event streams, which never end. */
export function openRequests(): OpenRequest[] {
  return [...requests.values()]
    .flatMap((responses) => Array.from(responses, ([response, server]) => ({ response, server })))
    .filter(({ response }) => !response.writableEnded && !response.destroyed && !isEventStream(response));
}

function isEventStream(response: ServerResponse): boolean {
  // `getHeader` can't see headers that were only passed to `writeHead`, so we go by what the client asked for.
  const type = response.getHeader("content-type") ?? response.req.headers.accept;
  return response.headersSent && /text\/event-stream/i.test(String(type));
}

function onListen({ server }: { readonly server: Server }): void {
  if ("closeIdleConnections" in server) server.once("listening", () => addServer(server));
}

function addServer(server: Server): void {
  if (servers.has(server) || ownServers.has(server)) return;
  for (const known of servers) if (!known.listening) servers.delete(known);
  servers.add(server);
}

function onRequest({ response, server, socket }: RequestMessage): void {
  addServer(server);
  if (socket.destroyed) return;

  if (!requests.has(socket)) {
    requests.set(socket, new Map());
    socket.once("close", () => requests.delete(socket));
  }
  requests.get(socket)?.set(response, server);
}

function onFinish({ response, socket }: RequestMessage): void {
  requests.get(socket)?.delete(response);
}
