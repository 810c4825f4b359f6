/** The screen shown to unauthenticated users. */

import type { VNode } from "preact";
import { useState } from "preact/hooks";
import { bindText, Code, ErrorMessage, formatApiError } from "../components.tsx";
import { connection, type LoginPrompt } from "../connection.ts";
import { currentRoute, href } from "../route.ts";

/** Explains how to log in. Leaves the URL alone, so a shared link opens the right screen after login. */
export function LoginScreen({ kind, rejection, isBlocked }: LoginPrompt): VNode {
  const [token, setToken] = useState("");
  const error = connection.disconnection ?? rejection;
  const isOtherTenant = error?.code === "KRON_FORBIDDEN" && currentRoute().query.has("tenant");
  const submit = (event: Event): void => {
    event.preventDefault();
    // The token goes in an HTTP header, which allows only printable ASCII.
    connection.setToken(token.trim().replace(/[^!-~]/g, "?"));
  };

  return (
    <main>
      <div class="standalone login">
        <h1 class="lead">Log in to Kron</h1>
        {kind === "token" && (
          <>
            <form class="form" onSubmit={submit}>
              <label class="field">
                <span>Token</span>
                <input type="password" required autocomplete="current-password" {...bindText(token, setToken)} />
              </label>
              {error !== undefined && <ErrorMessage>{formatApiError(error)}</ErrorMessage>}
              {isOtherTenant && <a href={href("overview", { tenant: "" })}>Go to your own Overview</a>}
              <div class="actions">
                <button type="submit" class="main">
                  Log in
                </button>
              </div>
            </form>
            <p class="soft below">A server admin can create a token with:</p>
            <Code wraps>kron token create ada --role reader</Code>
          </>
        )}
        {kind === "link" && (
          <>
            <p class="soft">Run this command and open the link it prints. Each link works only once.</p>
            <Code wraps>npx kron ui</Code>
          </>
        )}
        {kind === "application" && (
          <>
            <p class="soft">Log in to the app that hosts this dashboard, then reload.</p>
            {isBlocked && (
              <p class="soft">
                A proxy or middleware responded with HTTP 403. If you're already logged in, exempt this path from your
                CSRF protection. The dashboard has its own.
              </p>
            )}
            <div class="actions">
              <button type="button" onClick={() => location.reload()}>
                Reload
              </button>
            </div>
          </>
        )}
      </div>
    </main>
  );
}
