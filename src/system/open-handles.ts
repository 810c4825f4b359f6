/**
 * The connections and web servers of this process, whichever library has made them. They are read from Node's list of open handles, which
 * costs nothing until it is asked. Servers of HTTP/2 are not found.
 */

import type { ServerResponse } from "node:http";
import { Server, Socket } from "node:net";

/** A request that has not been answered completely. */
export interface OpenRequest {
  readonly response: ServerResponse;
  readonly server: Server;
}

/** A connection in the list that Node keeps for each HTTP server. */
interface Parser {
  readonly socket?: {
    /** The current response. `_header` has its head as text, once that is fixed. */
    readonly _httpMessage?: (ServerResponse & { readonly _header?: string | null }) | null;
  } | null;
}

/** The open requests. Streams of events are left out, as they never end. */
export function openRequests(): OpenRequest[] {
  // A closed server is no open handle, but its connections name it.
  const servers = new Set(openSockets().map((socket) => (socket as { server?: unknown }).server));
  return [...servers]
    .filter((server) => server instanceof Server)
    .flatMap((server) =>
      parsersOf(server).flatMap(({ socket }) => {
        const response = socket?._httpMessage;
        if (!response || response.writableEnded || response.destroyed) return [];
        return /^content-type: *text\/event-stream/im.test(response._header ?? "") ? [] : [{ response, server }];
      }),
    );
}

/** With TLS, only this list leads to the responses: the open handle is the connection below TLS. */
function parsersOf(server: Server): readonly Parser[] {
  const key = Object.getOwnPropertySymbols(server).find(({ description }) => description === "http.server.connections");
  return key === undefined ? [] : ((Reflect.get(server, key) as { all?(): Parser[] } | undefined)?.all?.() ?? []);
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
