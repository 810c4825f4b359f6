/** The dashboard in Chromium, behind common proxies and middleware. */

import { createServer, request as forward, type IncomingMessage, type RequestListener } from "node:http";
import { join } from "node:path";
import { text } from "node:stream/consumers";
import type { Browser, Page } from "playwright-core";
import * as assert from "uvu/assert";
import { chromiumPath, startChromium } from "../../scripts/harness/chromium.ts";
import { until } from "../../scripts/harness/deadline.ts";
import { dashboard } from "../../src/ui.ts";
import { kronAsync } from "../bin/kron-process.ts";
import { ServerRig } from "../client/server-rig.ts";
import { send } from "../server/http/http-rig.ts";
import { createKron, noop } from "../support/runtimes.ts";
import { suite } from "../support/suite.ts";
import { portOf } from "../ui/browser-rig.ts";

const browserSuite = suite("dashboard behind proxies", 240_000);
const test = (name: string, body: () => Promise<void>): void =>
  chromiumPath === undefined ? browserSuite.skip(name, "Chromium is not installed") : browserSuite(name, body);

const kron = createKron();
const app = createServer(dashboard(kron, { authorize: () => true }));
let appPort: number;
let browser: Browser;

if (chromiumPath !== undefined) {
  browserSuite.before(async () => {
    [browser, appPort] = await Promise.all([startChromium(), portOf(app), kron.start()]);
  });
  browserSuite.after(async () => {
    await browser.close();
    app.close().closeAllConnections();
    await kron.shutdown();
  });
}

test("polls for updates behind a proxy that buffers responses", async () => {
  await withProxy(proxyTo(appPort, { isBuffering: true }), async (page, host) => {
    await page.goto(`http://${host}/#/timers`);
    await page.getByText("Live", { exact: true }).waitFor();
    await kron.schedule("added-later", { every: "1h" }, noop);
    await page.getByRole("link", { name: "added-later" }).waitFor();
  });
});

test("polls for updates through the fetch handler", async () => {
  const { fetch } = dashboard(kron, { authorize: () => true });
  const framework: RequestListener = async (request, response) => {
    const { url, method = "GET" } = request;
    const headers = request.headers as Record<string, string>;
    const body = await text(request).catch(() => "");
    const reply = await fetch(new Request(`http://${headers.host}${url}`, { method, headers, body: body || null }));
    response.writeHead(reply.status, Object.fromEntries(reply.headers)).end(await reply.text());
  };

  await withProxy(framework, async (page, host) => {
    await Promise.all([page.waitForResponse(/\?call=pulse/), page.goto(`http://${host}/#/timers`)]);
    await page.getByText("Live", { exact: true }).waitFor();
    await kron.schedule("polled", { every: "1h" }, noop);
    await page.getByRole("link", { name: "polled" }).waitFor();
  });
});

for (const status of [403, 419]) {
  test(`names the status when CSRF middleware responds with ${status}`, async () => {
    const csrf: RequestListener = (request, response) =>
      request.method === "POST" ? response.writeHead(status).end("Invalid token") : proxyTo(appPort)(request, response);
    await withProxy(csrf, async (page, host) => {
      await page.goto(`http://${host}/`);
      await page.getByText(`HTTP ${status}`).waitFor();
    });
  });
}

test("opens from a link that contains a username and password", async () => {
  await withProxy(basicAuth(proxyTo(appPort)), async (page, host) => {
    await page.goto(`http://ada:secret@${host}/#/cron`);
    await page.getByText("Live", { exact: true }).waitFor();
    // Typing here rewrites the URL, which browsers restrict when it has credentials.
    await page.getByRole("main").getByRole("textbox").first().fill("5 4 * * *");
    await page.waitForURL(({ hash }) => hash.includes("5"));
  });
});

test("accepts a server token behind basic authentication", async () => {
  const rig = new ServerRig();
  try {
    await rig.start();
    const dataDir = join(rig.directory, "data");
    const created = await kronAsync(["token", "create", "ada", "--role", "reader", "--json", "--data-dir", dataDir]);
    const { token } = JSON.parse(created.stdout);
    const port = Number(rig.address.split(":")[1]);
    await until(async () => (await send(port, "GET", "/v1/timers", { token })).status === 200, "the token is loaded");
    await withProxy(basicAuth(proxyTo(port)), async (page, host) => {
      await page.goto(`http://${host}/ui`);
      await page.getByLabel("Token").fill(token);
      await page.getByRole("button", { name: "Log in" }).click();
      await page.getByText("Live", { exact: true }).waitFor();
    });
  } finally {
    await rig.dispose();
  }
});

browserSuite.run();

/** Calls `visit` with a new page and the address of a server that runs `listener`. Fails if the page throws. */
async function withProxy(listener: RequestListener, visit: (page: Page, host: string) => Promise<void>): Promise<void> {
  const server = createServer(listener);
  const page = await browser.newPage({ httpCredentials: { username: "ada", password: "secret" } });
  const errors: Error[] = [];
  page.on("pageerror", (error) => errors.push(error)).setDefaultTimeout(60_000);
  try {
    await visit(page, `127.0.0.1:${await portOf(server)}`);
    assert.equal(errors, []);
  } finally {
    await page.close();
    server.close().closeAllConnections();
  }
}

function proxyTo(port: number, { isBuffering = false } = {}): RequestListener {
  return (request, response) => {
    const { url: path, method, headers } = request;
    const relay = async (upstream: IncomingMessage): Promise<void> => {
      const chunks = isBuffering ? await upstream.toArray() : upstream;
      response.writeHead(upstream.statusCode ?? 502, upstream.headers);
      for await (const chunk of chunks) response.write(chunk);
      response.end();
    };
    const fail = (): void => void response.destroy();
    const outgoing = forward({ host: "127.0.0.1", port, path, method, headers }, (upstream) =>
      relay(upstream).catch(fail),
    );
    request.pipe(outgoing.on("error", fail));
    response.on("close", () => outgoing.destroy());
  };
}

function basicAuth(next: RequestListener): RequestListener {
  return (request, response) =>
    request.headers.authorization === `Basic ${btoa("ada:secret")}`
      ? next(request, response)
      : response.writeHead(401, { "www-authenticate": "Basic" }).end();
}
