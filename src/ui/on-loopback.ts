/**
 * Serves the dashboard on 127.0.0.1 for `kron ui`. Other users on the machine can reach the port, so a browser must present a one-time
 * link, which it exchanges for a token. Tokens last until the process exits.
 */

import { createHash, randomBytes } from "node:crypto";
import { once } from "node:events";
import type { IncomingMessage } from "node:http";
import type { AddressInfo } from "node:net";
import { KronError, messageOf } from "../primitives/errors.ts";
import { markAuthenticated } from "../server/http/connection-limits.ts";
import { makeServer } from "../server/http/node-server.ts";
import { systemClock } from "../system/system.ts";
import { answerNode } from "./adapters.ts";
import { authorizationOf, type Backend, Handler } from "./handler.ts";

/** Options for `listenOnLoopback`. */
export interface LoopbackParts extends Pick<Backend<IncomingMessage>, "about" | "ask" | "logger"> {
  /** 0 picks a free port. */
  readonly port: number;
  /** The local user's name. */
  readonly name: string | null;
  readonly canChange: boolean;
  /** Called with a fresh link each time one is redeemed. */
  readonly onLink: (link: string) => void;
}

/** A running dashboard server. */
export interface LoopbackDashboard {
  /** The initial login link. */
  readonly link: string;
  close(): Promise<void>;
}

const tokensMax = 100;

/** Starts the server. Rejects with `KRON_LISTEN_FAILED`. */
export async function listenOnLoopback(parts: LoopbackParts): Promise<LoopbackDashboard> {
  const { port, name, canChange, onLink } = parts;
  // Compare hashes, so timing reveals nothing about the secrets.
  const tokens = new Set<string>();
  let linkHash = "";
  const nextLink = (): string => {
    const secret = newSecret();
    linkHash = hashOf(secret);
    return `http://127.0.0.1:${(server.address() as AddressInfo).port}/#link=${secret}`;
  };
  const handler = new Handler<IncomingMessage>({
    ...parts,
    login: "link",
    hostNames: new Set(),
    clock: systemClock(),
    admit({ header, native }) {
      if (!tokens.has(hashOf(authorizationOf({ header }) ?? ""))) throw unauthorized("Not logged in");
      markAuthenticated(native.socket, null);
      return { name, canChange, tenant: null };
    },
    redeem(secret) {
      if (typeof secret !== "string" || hashOf(secret) !== linkHash)
        throw unauthorized("This link is invalid or has already been used");
      const token = newSecret();
      tokens.add(hashOf(`Bearer ${token}`));
      for (const oldest of tokens) if (tokens.size > tokensMax) tokens.delete(oldest);
      onLink(nextLink());
      return token;
    },
  });
  const server = makeServer(
    (request, response) => void answerNode(handler, { native: request, request, response }),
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

function newSecret(): string {
  return randomBytes(24).toString("base64url");
}

function hashOf(secret: string): string {
  return createHash("sha256").update(secret).digest("hex");
}

function unauthorized(message: string): KronError {
  return new KronError("KRON_UNAUTHORIZED", message, {
    hint: "Open the latest link printed in the terminal. Each link works only once",
  });
}
