/**
 * The protocol between the browser and the dashboard handler. Types only.
 *
 * The handler serves a single path and routes on the query string, so it can be mounted anywhere, with or without a
 * trailing slash.
 *
 *     GET  (no query)                  the HTML page
 *     GET  ?file=kron.js               also kron.css and kron.svg
 *     POST ?login                      { link } → { token }; redeems the one-time `#link=…` secret from `kron ui`
 *     POST ?session                    → Session
 *     POST ?call=timer.get&tenant=…    an operation's input → its output; lists come back as `{ items }`, 500 at most
 *     POST ?pulse&tenant=…             → one `Pulse` per second as JSON Lines, until the token is no longer valid
 *
 * Every POST carries `x-kron: 1`, which cross-site pages can't send, and `x-kron-token` if the browser has a token.
 * That leaves `authorization` free for a proxy's basic authentication. Behind a proxy that buffers responses, the
 * browser polls `?call=pulse`. It also does if `?pulse` responds with a single `Pulse` as `application/json`, as the
 * Fetch API handler does. Kron sets no cookies. IDs are relative to `tenant`, which defaults to the viewer's own tenant,
 * if any. The responses to `?session` and `?call` have `x-kron-viewer`, which changes if someone else logs in.
 */

import type { OutputOf } from "../contract/operations.ts";
import type { KronErrorCode } from "../primitives/errors.ts";

/** How a viewer logs in: with a `kron ui` link, with a server token, or through the app that hosts the dashboard. */
export type Login = "link" | "token" | "application";

/** Describes the viewer and the Kron instance. */
export interface Session {
  readonly login: Login;
  readonly name: string | null;
  /** Whether the viewer's role allows actions. Actions also require `Pulse.isLive`. */
  readonly canChange: boolean;
  /** The tenant the viewer is restricted to, if any. */
  readonly tenant: string | null;
  /**
   * A short name for this instance, or the viewer's tenant. `source` is the data directory or store, and is hidden from
   * tenants.
   */
  readonly title: string;
  readonly source: string | null;
}

/** The status heartbeat that the browser receives every second. */
export type Pulse = OutputOf<"pulse">;

/** The body of an API error response. A 401 includes `login`. If the pulse stream fails, this is its last line. */
export interface ErrorBody {
  readonly error: { readonly code: KronErrorCode; readonly message: string; readonly hint?: string | undefined };
  readonly login?: Login;
}
