/**
 * What the browser and the handler of the dashboard say to each other. Types only.
 *
 * The handler has one path, and the query says what is wanted. So it works under any path, with or without a slash at its end.
 *
 *     GET  (no query)                  the page
 *     GET  ?file=kron.js               also kron.css and kron.svg
 *     POST ?login                      { link } → { token }, once for each link of `kron ui`; the link ends in `#link=…`
 *     POST ?session                    → Session
 *     POST ?call=timer.get&tenant=…    the input of an operation → its answer; a list is `{ items }`, at most 500
 *     POST ?pulse&tenant=…             → a `Pulse` each second, as lines of JSON; it ends when its token is no longer valid
 *
 * Each POST has the header `x-kron: 1`, which the pages of other sites cannot send, and `x-kron-token` if the browser has a token. That
 * leaves `authorization` to a proxy's basic authentication. Behind a proxy that buffers responses, the browser polls `?call=pulse`.
 * Kron sets no cookies. Ids are names within the tenant; without `tenant` they are those of the viewer's own tenant, or of none.
 */

import type { OutputOf } from "../api/contract/operations.ts";
import type { KronErrorCode } from "../primitives/errors.ts";

/** How a viewer logs in: with the link of `kron ui`, with a token of the server, or in the application that has the dashboard. */
export type Login = "link" | "token" | "application";

/** The viewer, and what is shown. */
export interface Session {
  readonly login: Login;
  readonly name: string | null;
  /** Whether the role allows changes. They also need `Pulse.isLive`. */
  readonly canChange: boolean;
  /** The only tenant that the viewer may see. */
  readonly tenant: string | null;
  /** A short name of the installation, and its directory or store. A tenant does not learn the second. */
  readonly title: string;
  readonly source: string | null;
  readonly version: string;
}

/** A line of the stream. */
export type Pulse = OutputOf<"pulse">;

/** The body of each answer with a status from 400 on. With 401 it has `login`. A pulse that cannot be made is such a line, and the last. */
export interface Refused {
  readonly error: { readonly code: KronErrorCode; readonly message: string; readonly hint?: string | undefined };
  readonly login?: Login;
}
