import * as assert from "uvu/assert";
import { type HttpCallOptions, HttpWorkerTransport, type ServerCalls } from "../../src/client/server-calls.ts";
import { suite } from "../support/suite.ts";

const test = suite("worker transport");

test("a short lease shortens the wait for an unresponsive server", async () => {
  let timeoutMs: number | undefined;
  const call = async (_name: string, _input: object, options: HttpCallOptions): Promise<object> => {
    timeoutMs = options.responseTimeoutMs;
    return {};
  };
  for (const [leaseMs, expectedMs] of [
    [6_000, 1_000],
    [600_000, 5_000],
  ] as const) {
    const transport = new HttpWorkerTransport({ call } as unknown as ServerCalls);
    await transport.register({ id: "w", tasks: [], leaseMs });
    await transport.heartbeat("w", [], []);
    assert.is(timeoutMs, expectedMs);
  }
});

test.run();
