/** What a stranger sees. */

import type { VNode } from "preact";
import { useState } from "preact/hooks";
import { Code } from "../components.tsx";
import { connection, type LoginPrompt } from "../connection.ts";

/** Says how to log in. The address stays, so a shared link leads to its view afterwards. */
export function LoginScreen({ kind, isRefused, isBlocked }: LoginPrompt): VNode {
  const [token, setToken] = useState("");
  const submit = (event: Event): void => {
    event.preventDefault();
    // A header can have only these characters.
    connection.useToken(token.trim().replace(/[^!-~]/g, "?"));
  };
  return (
    <main>
      <div class="alone login">
        <h1 class="lead">Log in to Kron</h1>
        {kind === "token" && (
          <>
            <form class="form" onSubmit={submit}>
              <label class="field">
                <span>Token</span>
                <input
                  type="password"
                  required
                  autocomplete="current-password"
                  value={token}
                  onInput={({ currentTarget }) => setToken(currentTarget.value)}
                />
              </label>
              {isRefused && (
                <p class="bad" role="alert">
                  The server does not accept this token.
                </p>
              )}
              <div class="actions">
                <button type="submit" class="main">
                  Log in
                </button>
              </div>
            </form>
            <p class="soft below">The administrator of the server makes a token with this command:</p>
            <Code wraps>kron token create ada --role reader</Code>
          </>
        )}
        {kind === "link" && (
          <>
            <p class="soft">Open the link that this command prints. Each link works once.</p>
            <Code wraps>npx kron ui</Code>
          </>
        )}
        {kind === "application" && (
          <>
            <p class="soft">
              This dashboard is a part of an application, which has not let you in. Log in there first.
            </p>
            {isBlocked && (
              <p class="soft">
                A proxy or middleware responded with HTTP 403. If you're already logged in, exempt this path from your
                CSRF protection. The dashboard has its own.
              </p>
            )}
            <div class="actions">
              <button type="button" onClick={() => location.reload()}>
                Try again
              </button>
            </div>
          </>
        )}
      </div>
    </main>
  );
}
