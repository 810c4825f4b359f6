/**
 * What the HTTP and HTTPS servers of this process are doing, whichever framework has made them. It is read from Node's list of open
 * handles, so it costs nothing until it is asked. Servers of HTTP/2 are not found.
 */

import type { ServerResponse } from "node:http";
import { Server, Socket } from "node:net";

/** A request that has not been answered completely. */
export interface OpenRequest {
  readonly response: ServerResponse;
  readonly server: Server;
}

/** The members of a connection that Node's HTTP server sets. */
interface ServedSocket {
  readonly server?: unknown;
  /** The current response. `_header` has its head as text, once that is fixed. */
  readonly _httpMessage?: (ServerResponse & { readonly _header?: string | null }) | null;
}

/** The open requests. Streams of events are left out, as they never end. */
export function openRequests(): OpenRequest[] {
  return openSockets().flatMap((socket) => {
    const { server, _httpMessage: response } = socket as ServedSocket;
    if (!(server instanceof Server) || !response || response.writableEnded) return [];
    return /^content-type: *text\/event-stream/im.test(response._header ?? "") ? [] : [{ response, server }];
  });
}

/** The servers that accept connections. */
export function listeningServers(): Server[] {
  return activeHandles().filter(
    (handle): handle is Server => handle instanceof Server && handle.listening && "closeIdleConnections" in handle,
  );
}

/** All connections that keep this process running. */
export function openSockets(): Socket[] {
  return activeHandles().filter((handle): handle is Socket => handle instanceof Socket && !handle.destroyed);
}

function activeHandles(): readonly unknown[] {
  return (process as { _getActiveHandles?(): readonly unknown[] })._getActiveHandles?.() ?? [];
}
