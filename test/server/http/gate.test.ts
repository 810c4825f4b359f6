import { Socket } from "node:net";
import { equal, is } from "uvu/assert";
import type { AuthFailure, Identity } from "../../../src/server/auth/identity.ts";
import { createRateLimiter } from "../../../src/server/auth/rate-limit.ts";
import { admit, type GateDeps, OpenSessions } from "../../../src/server/http/gate.ts";
import { VirtualClock } from "../../../src/testing.ts";
import { suite } from "../../support/suite.ts";

const test = suite("HTTP gate");

const reader: Identity = { actor: "ann", role: "reader", tenant: null };
const revoked: AuthFailure = { failure: "unknown token" };

/** A gate that allows one request per token, and one per address without a token. */
function createGate(): GateDeps {
  const createLimiter = () => createRateLimiter({ perSecond: 1, burst: 1, maxKeys: 9 }, new VirtualClock());
  return {
    authenticator: { authenticate: (authorization) => (authorization === "valid" ? reader : revoked) },
    unauthenticated: createLimiter(),
    authenticated: createLimiter(),
    hostNames: new Set(["kron.example"]),
  };
}

function statusOf(headers: Record<string, string>, gate = createGate(), role: "reader" | "admin" = "reader"): number {
  const request = { headers: { authorization: "valid", ...headers }, socket: new Socket() };
  return admit(gate, request, { role, scope: "tenant" }).rejection?.status ?? 200;
}

test("rejects an unknown host name, unless TLS vouches for it", () => {
  for (const host of ["KRON.example:80", "localhost", "10.0.0.1", "[::1]:80"]) is(statusOf({ host }), 200, host);
  is(statusOf({}), 200);

  is(statusOf({ host: "evil.example" }), 421);
  is(statusOf({ host: "evil.example" }, { ...createGate(), hostNames: undefined }), 200);
});

test("rejects another site's request, even with a valid token", () => {
  is(statusOf({ host: "localhost", origin: "http://localhost" }), 200);
  is(statusOf({ host: "localhost", origin: "http://evil.example" }), 403);
  is(statusOf({ origin: "null" }), 403);
});

test("rate limits guesses and forbidden requests separately", () => {
  const gate = createGate();
  const statuses = ["guess", "guess", "valid", "valid"].map((authorization) =>
    statusOf({ authorization }, gate, "admin"),
  );

  equal(statuses, [401, 429, 403, 429]);
});

test("ends an idle request once when its token is revoked, but never a public one", async () => {
  const clock = new VirtualClock();
  let result: Identity | AuthFailure = reader;
  const sessions = new OpenSessions({ authenticate: () => result }, clock);
  const ended: [string, number][] = [];
  for (const role of ["reader", "anyone"] as const)
    sessions
      .issue({ headers: {}, socket: new Socket() }, reader, role)
      .watch(({ status }) => ended.push([role, status]));

  await clock.advance(1_000);
  equal(ended, []);

  result = revoked;
  await clock.advance(1_000);
  equal(ended, [["reader", 401]]);
});

test.run();
