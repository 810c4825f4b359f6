import { EventEmitter } from "node:events";
import type { IncomingMessage, ServerResponse } from "node:http";
import { setFlagsFromString } from "node:v8";
import { runInNewContext } from "node:vm";
import * as assert from "uvu/assert";
import { yieldToEventLoop } from "../../src/system/system.ts";
import { handleFetchRequest, handleNodeRequest } from "../../src/ui/adapters.ts";
import type { DashboardRequest } from "../../src/ui/handler.ts";
import { suite } from "../support/suite.ts";

const test = suite("dashboard adapters");

test.slow("finished requests leave nothing behind on the server's closing signal", async () => {
  setFlagsFromString("--expose-gc");
  const collectGarbage = runInNewContext("gc") as () => void;
  const closing = new AbortController().signal;
  const handler = { handle: async () => ({ status: 200, headers: {}, body: "" }) };
  const methods = { writeHead: () => undefined, end: () => undefined };
  const heapBytesAfter = async (requestCount: number): Promise<number> => {
    for (let count = 0; count < requestCount; count++) {
      const response = Object.assign(new EventEmitter(), methods) as unknown as ServerResponse;
      await handleNodeRequest(handler, { native: null, request: {} as IncomingMessage, response, closing });
    }
    for (let pass = 0; pass < 3; pass++) {
      await yieldToEventLoop();
      collectGarbage();
    }
    return process.memoryUsage().heapUsed;
  };
  // Each request creates an abort reason, and capturing their stacks would take most of the time.
  const { stackTraceLimit } = Error;
  Error.stackTraceLimit = 0;
  const beforeBytes = await heapBytesAfter(2_000);
  const grownBytes = (await heapBytesAfter(20_000)) - beforeBytes;
  Error.stackTraceLimit = stackTraceLimit;
  assert.ok(grownBytes < 600_000, `the heap grew by ${grownBytes} bytes`);
});

test("aborts work that outlives its response, such as a query that timed out", async () => {
  const signals: AbortSignal[] = [];
  const handle = async ({ signal }: DashboardRequest<null>) => {
    signals.push(signal);
    return { status: 503, headers: {}, body: "" };
  };
  const methods = { writeHead: () => undefined, end: () => undefined };
  const response = Object.assign(new EventEmitter(), methods) as unknown as ServerResponse;
  await handleNodeRequest({ handle }, { native: null, request: {} as IncomingMessage, response });
  response.emit("close");
  assert.is(signals[0]?.aborted, true);
});

test("a body may have a byte order mark, but no bytes that can't be decoded", async () => {
  const handle = async ({ json }: DashboardRequest<Request>) => ({
    status: 200,
    headers: {},
    body: String(await json(100).catch((error) => error.code)),
  });
  const post = async (text: string, encoding: BufferEncoding) => {
    const request = new Request("http://localhost/", { method: "POST", body: Buffer.from(text, encoding) });
    return (await handleFetchRequest({ handle }, request)).text();
  };
  assert.is(await post('"Büro"', "latin1"), "KRON_OPTION_INVALID");
  assert.is(await post('\ufeff"Büro"', "utf8"), "Büro");
});

test.run();
