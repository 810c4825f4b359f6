import * as assert from "uvu/assert";
import type { HttpCallOptions, ServerCalls } from "../../src/client/server-calls.ts";
import { HttpWorkerTransport } from "../../src/client/worker-transport.ts";
import { KronError } from "../../src/primitives/errors.ts";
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

for (const [isProbeAnswered, code] of [
  [true, "KRON_PAYLOAD_INVALID"],
  [false, "KRON_UNREACHABLE"],
] as const) {
  test(`a report that gets no answer fails with ${code} if an empty one gets ${isProbeAnswered ? "one" : "none"}`, async () => {
    const call = async (_name: string, { runs }: { runs: object[] }) => {
      if (runs.length === 0 && isProbeAnswered) return { runs };
      throw new KronError("KRON_OUTCOME_UNKNOWN", "No response");
    };
    const transport = new HttpWorkerTransport({ call } as unknown as ServerCalls);
    const report = transport.report("w", [{ runId: "run_1", fencingToken: 1, outcome: "succeeded" }], "r");
    assert.is(await report.catch((error) => error.code), code);
  });
}

test.run();
