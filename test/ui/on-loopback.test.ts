import { once } from "node:events";
import { type IncomingMessage, request } from "node:http";
import { json } from "node:stream/consumers";
import { is } from "uvu/assert";
import { until } from "../../scripts/harness/deadline.ts";
import { quiet } from "../../scripts/harness/quiet.ts";
import { httpLimits } from "../../src/server/http/http-limits.ts";
import { listenOnLoopback } from "../../src/ui/on-loopback.ts";
import { openIdleSockets } from "../support/idle-sockets.ts";
import { suite } from "../support/suite.ts";

const test = suite("dashboard on loopback");

async function startDashboard() {
  let latestLink: string | undefined;
  const { link, close } = await listenOnLoopback({
    port: 0,
    name: null,
    canChange: false,
    logger: quiet,
    about: () => ({ title: "shop", source: null }),
    execute: async () => ({}),
    onLink: (next) => {
      latestLink = next;
    },
  });

  const post = async (query: string, headers: Record<string, string>, body = {}): Promise<IncomingMessage> => {
    const options = { method: "POST", agent: false, headers: { "x-kron": "1", ...headers } };
    const [response] = await once(request(new URL(`?${query}`, link), options).end(JSON.stringify(body)), "response");
    return response;
  };
  const statusOf = async (...args: Parameters<typeof post>) => (await post(...args)).resume().statusCode;
  const secret = () => (latestLink ?? link).split("#link=")[1];
  const logIn = async () => {
    const { token } = (await json(await post("login", {}, { link: secret() }))) as { token: string };
    return { "x-kron-token": token };
  };
  return { port: Number(new URL(link).port), post, statusOf, secret, logIn, [Symbol.asyncDispose]: close };
}

test("only the latest link logs in, and only once", async () => {
  await using dashboard = await startDashboard();
  const used = dashboard.secret();
  is(await dashboard.statusOf("session", await dashboard.logIn()), 200);

  for (const link of [used, "", null, { toString: 1 }, [dashboard.secret()]])
    is(await dashboard.statusOf("login", {}, { link }), 401);
  is(await dashboard.statusOf("session", { "x-kron-token": "guess" }), 401);
});

test("rejects another host name or origin, even with a valid token", async () => {
  await using dashboard = await startDashboard();
  const token = await dashboard.logIn();
  const proxied = { ...token, "x-forwarded-host": "proxy.example" };

  is(await dashboard.statusOf("session", { ...token, host: "evil.example" }), 421);
  is(await dashboard.statusOf("session", { ...proxied, origin: "http://evil.example" }), 403);
  is(await dashboard.statusOf("session", { ...proxied, origin: "http://proxy.example" }), 200);
});

test.slow("only the newest 100 tokens stay valid", async () => {
  await using dashboard = await startDashboard();
  const [first, second] = [await dashboard.logIn(), await dashboard.logIn()];
  for (let count = 0; count < 99; count++) await dashboard.logIn();

  is(await dashboard.statusOf("session", first), 401);
  is(await dashboard.statusOf("session", second), 200);
});

test.slow("idle connections don't displace a logged-in user's stream", async () => {
  await using dashboard = await startDashboard();
  const stream = (await dashboard.post("pulse", await dashboard.logIn())).resume();
  const { maxConnections } = httpLimits.unauthenticated;

  using idle = await openIdleSockets({ host: "127.0.0.1", port: dashboard.port }, maxConnections + 1);
  await until(() => idle.openCount() <= maxConnections, "the oldest is closed");
  is(stream.socket.destroyed, false);
});

test.run();
