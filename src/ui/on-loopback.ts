/**
 * Serves the dashboard on 127.0.0.1 for `kron ui`. Other users on the machine can reach the port, so a browser must
 * present a one-time link, which it exchanges for a token. The newest `maxTokens` tokens stay valid until the process
 * exits.
 */

import { createHash, randomBytes } from "node:crypto";
import { once } from "node:events";
import type { IncomingMessage } from "node:http";
import type { AddressInfo } from "node:net";
import { KronError, messageOf } from "../primitives/errors.ts";
import { markAuthenticated } from "../server/http/connection-limits.ts";
import { createHttpServer } from "../server/http/node-server.ts";
import { systemClock } from "../system/system.ts";
import { handleNodeRequest } from "./adapters.ts";
import { type Backend, getAuthorization, Handler } from "./handler.ts";

export interface LoopbackDeps extends Pick<Backend<IncomingMessage>, "about" | "execute" | "logger" | "pingStore"> {
  /** 0 picks a free port. */
  readonly port: number;
  /** The local user's name. */
  readonly name: string | null;
  readonly canChange: boolean;
  /** Called with a fresh link each time one is redeemed. */
  readonly onLink: (link: string) => void;
}

export interface LoopbackDashboard {
  /** The initial login link. */
  readonly link: string;
  close(): Promise<void>;
}

const maxTokens = 100;

/** Starts the server. Rejects with `KRON_LISTEN_FAILED`. */
export async function listenOnLoopback(deps: LoopbackDeps): Promise<LoopbackDashboard> {
  const { port, name, canChange, onLink } = deps;
  // Compare hashes, so timing reveals nothing about the secrets.
  const tokens = new Set<string>();
  let linkHash = "";
  const nextLink = (): string => {
    const secret = generateSecret();
    linkHash = sha256(secret);
    return `http://127.0.0.1:${(server.address() as AddressInfo).port}/#link=${secret}`;
  };

  const handler = new Handler<IncomingMessage>({
    ...deps,
    login: "link",
    hostNames: new Set(),
    clock: systemClock(),
    authenticate({ header, native }) {
      if (!tokens.has(sha256(getAuthorization({ header }) ?? ""))) throw unauthorized("Not logged in");
      markAuthenticated(native.socket, null);
      return { name, canChange, tenant: null };
    },
    redeem(secret) {
      if (typeof secret !== "string" || sha256(secret) !== linkHash)
        throw unauthorized("This link is invalid or has already been used");

      const token = generateSecret();
      tokens.add(sha256(`Bearer ${token}`));
      for (const oldest of tokens) if (tokens.size > maxTokens) tokens.delete(oldest);
      onLink(nextLink());
      return token;
    },
  });

  const server = createHttpServer(
    (request, response) => void handleNodeRequest(handler, { native: request, request, response }),
    undefined,
  );
  try {
    await once(server.listen(port, "127.0.0.1"), "listening");
  } catch (cause) {
    const hint = "Choose another port with --port";
    throw new KronError("KRON_LISTEN_FAILED", `Cannot listen on 127.0.0.1:${port}: ${messageOf(cause)}`, {
      cause,
      hint,
    });
  }

  return {
    link: nextLink(),
    async close() {
      const closed = once(server.close(), "close");
      server.closeAllConnections();
      await closed;
    },
  };
}

function generateSecret(): string {
  return randomBytes(24).toString("base64url");
}

function sha256(secret: string): string {
  return createHash("sha256").update(secret).digest("hex");
}

function unauthorized(message: string): KronError {
  return new KronError("KRON_UNAUTHORIZED", message, {
    hint: "Open the latest link printed in the terminal. Each link works only once",
  });
}
