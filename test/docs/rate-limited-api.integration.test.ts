/** Runs the code in "Calling a rate-limited API" against a server that enforces its limit, on the same virtual clock. */

import { once } from "node:events";
import { readFileSync } from "node:fs";
import { createServer, type IncomingMessage, type ServerResponse } from "node:http";
import type { AddressInfo } from "node:net";
import { json } from "node:stream/consumers";
import { transformSync } from "esbuild";
import { equal, is, ok } from "uvu/assert";
import { until } from "../../scripts/harness/deadline.ts";
import { repositoryPath } from "../../scripts/harness/repository-path.ts";
import { minuteMs } from "../../src/core/time/units.ts";
import { kron as appKron } from "../../src/index.ts";
import { createTestKron, type TestKron } from "../../src/testing.ts";
import { suite } from "../support/suite.ts";
import { parsePage } from "./markdown.ts";

interface Guide {
  setPlan(customer: string, plan: "free" | "pro"): Promise<void>;
  addDocument(id: string, customer: string, url: string): Promise<unknown>;
  cancelDocument(id: string): Promise<void>;
}

const tokensPerMinute = 200_000;
const pageCount = 30;
/** With the response, this costs 5,000 tokens. */
const page = "word".repeat(4_500);

/** Serves the model, a document, and a download that never ends. */
class ModelServer {
  readonly charges: { readonly atMs: number; readonly tokens: number }[] = [];
  rejectedCount = 0;
  isStalling = false;
  readonly http = createServer((request, response) => {
    if (request.url === "/document") response.end(Array(pageCount).fill(page).join("\f"));
    else if (request.url === "/stalled") this.isStalling = true;
    else this.#summarize(request, response).catch(() => response.destroy());
  });

  get url(): string {
    return `http://127.0.0.1:${(this.http.address() as AddressInfo).port}`;
  }

  async #summarize(request: IncomingMessage, response: ServerResponse): Promise<void> {
    const { text, maxTokens } = (await json(request)) as { text: string; maxTokens: number };
    const charge = { atMs: kron.clock.nowMs(), tokens: text.length / 4 + maxTokens };
    const recent = this.charges.filter(({ atMs }) => atMs > charge.atMs - minuteMs);

    if (recent.reduce((sum, { tokens }) => sum + tokens, charge.tokens) > tokensPerMinute) {
      this.rejectedCount += 1;
      response.writeHead(429, { "retry-after": "60" }).end();
      return;
    }

    this.charges.push(charge);
    response.end("A summary");
  }
}

const test = suite("the guide to rate-limited APIs");
const guide = await importGuide();
let kron: TestKron;
let server: ModelServer;

test.beforeEach(async () => {
  kron = await createTestKron(appKron);
  server = new ModelServer();
  await once(server.http.listen(0, "127.0.0.1"), "listening");
  process.env.MODEL_URL = server.url;
});

test.afterEach(async () => {
  server.http.close().closeAllConnections();
  await kron.shutdown();
});

test("customers who together want more than the limit never get a 429", async () => {
  const customers = ["acme", "globex", "initech"];
  for (const customer of customers) await guide.setPlan(customer, "pro");
  await Promise.all(customers.map(addDocument));

  await kron.runJobs({ delayed: true });
  equal([await countPages("completed"), server.rejectedCount], [customers.length * pageCount, 0]);
});

for (const [limit, payload, perMinute] of [
  ["request", "A note", 69],
  ["token", page, 36],
] as const) {
  test(`one cost keeps jobs under the ${limit} limit`, async () => {
    await kron.enqueueMany(Array.from({ length: 75 }, () => ({ task: "summarize-note", payload })));
    await kron.runJobs();
    await kron.clock.advance("59s");
    equal([server.charges.length, server.rejectedCount], [perMinute, 0]);
  });
}

test("a change of plan applies to one customer's waiting jobs", async () => {
  const completed = () => Promise.all(["acme", "globex"].map((group) => countPages("completed", { group })));
  await Promise.all(["acme", "globex"].map(addDocument));
  await kron.runJobs();
  equal(await completed(), [4, 4]);

  await guide.setPlan("acme", "pro");
  await kron.runJobs();
  equal(await completed(), [20, 4]);

  await guide.setPlan("acme", "free");
  await kron.clock.advance("61s");
  await kron.runJobs();
  equal(await completed(), [24, 8]);
});

test("a 429 holds every job until Retry-After, and uses no attempt", async () => {
  server.charges.push({ atMs: kron.clock.nowMs(), tokens: tokensPerMinute });
  await addDocument("acme");
  await kron.runJobs();
  const { rejectedCount } = server;
  ok(rejectedCount > 0);

  await addDocument("globex");
  await kron.runJobs({ delayed: true });
  equal([await countPages("completed"), server.rejectedCount], [2 * pageCount, rejectedCount]);
  const { items } = await kron.jobs.list({ group: "acme" });
  ok(items.every(({ attempts }) => attempts === 1));
});

test("cancelling during the download stops the first step", async () => {
  await guide.addDocument("acme", "acme", `${server.url}/stalled`);
  await until(() => server.isStalling, "the download starts");

  await guide.cancelDocument("acme");
  await kron.runJobs({ delayed: true });
  equal([(await kron.jobs.get("split:acme"))?.state, server.charges], ["cancelled", []]);
});

test("cancelling afterward stops only that document's pages, and can be repeated", async () => {
  await Promise.all(["acme", "globex"].map(addDocument));
  await kron.runJobs();
  const doneCount = await countPages("completed", { group: "acme" });

  await guide.cancelDocument("acme");
  await guide.cancelDocument("acme");
  await kron.runJobs({ delayed: true });
  is(await countPages("cancelled"), pageCount - doneCount);
  is(server.charges.length, pageCount + doneCount);
});

function addDocument(customer: string): Promise<unknown> {
  return guide.addDocument(customer, customer, `${server.url}/document`);
}

function countPages(state: "completed" | "cancelled", filter: { readonly group?: string } = {}): Promise<number> {
  return kron.jobs.count({ task: "summarize", state, ...filter });
}

function importGuide(): Promise<Guide> {
  const path = "docs/guide/rate-limited-api.md";
  const [block] = parsePage(path, readFileSync(repositoryPath(path), "utf8")).blocks;
  ok(block);

  const source = block.text.replace("kron-scheduler", import.meta.resolve("../../src/index.js"));
  return import(`data:text/javascript,${encodeURIComponent(transformSync(source, { loader: "ts" }).code)}`);
}

test.run();
