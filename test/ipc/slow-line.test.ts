/** A queued call times out when the line has stopped moving, not by its age. */

import { equal } from "uvu/assert";
import { until } from "../../scripts/harness/deadline.ts";
import { OutboxWriter } from "../../src/app/outbox/outbox-writer.ts";
import { VirtualClock } from "../../src/testing.ts";
import { codeOf } from "../support/runtimes.ts";
import { suite } from "../support/suite.ts";
import { serve } from "./ipc-rig.ts";

const test = suite("slow lines");

const timedOut = "KRON_REQUEST_TIMEOUT";

/** Connects to a server that takes one call at a time, and answers it when the test says so. */
async function connectToSlowServer() {
  const clock = new VirtualClock();
  const received: (() => void)[] = [];
  const call = () => new Promise<void>((resolve) => received.push(resolve));
  const rig = await serve({ slow: { kind: "unary", call } }, { limits: { maxInFlight: 1 } });
  const client = await rig.connect({ clock });

  const answerAfter20s = async (response: Promise<unknown> | undefined): Promise<void> => {
    await until(() => received.length > 0, "the server has a call");
    await clock.advance("20s");
    received.shift()?.();
    await response;
  };
  return { clock, client, answerAfter20s, [Symbol.asyncDispose]: rig.stop };
}

test("calls wait for as long as the server keeps answering, and time out 30 seconds after it stops", async () => {
  await using line = await connectToSlowServer();
  const outcomes: string[] = [];
  const calls = [1, 2, 3, 4, 5].map(async () => outcomes.push(await codeOf(line.client.call("slow"))));
  for (const call of calls.slice(0, 3)) await line.answerAfter20s(call);

  await line.clock.advance("29s");
  equal(outcomes, ["none", "none", "none"]);
  await line.clock.advance("1s");
  await Promise.all(calls);
  equal(outcomes, ["none", "none", "none", timedOut, timedOut]);
});

test("a call with a deadline of its own keeps it, although the line is moving", async () => {
  await using line = await connectToSlowServer();
  const first = line.client.call("slow");
  const urgent = codeOf(line.client.call("slow", null, { deadlineMs: 25_000 }));
  await line.answerAfter20s(first);

  await line.clock.advance("5s");
  equal(await urgent, timedOut);
});

test("a producer's rows wait for as long as the database keeps taking earlier ones", async () => {
  const clock = new VirtualClock();
  const workingCount = 3;
  let insertCount = 0;
  const writer = new OutboxWriter((_rows, signal) => {
    const { promise, resolve, reject } = Promise.withResolvers<void>();
    if (signal.aborted) reject(signal.reason);
    signal.addEventListener("abort", () => reject(signal.reason));
    if (++insertCount <= workingCount) clock.wakeAfter(20_000, resolve);
    return promise;
  }, clock);

  const outcomes: boolean[] = [];
  const fullBatch = "x".repeat(2 ** 20);
  const writes = [1, 2, 3, 4, 5].map(async () => {
    const [{ status }] = await Promise.allSettled([writer.write(fullBatch)]);
    outcomes.push(status === "fulfilled");
  });

  await clock.advance("89s");
  equal(outcomes, [true, true, true]);
  await clock.advance("1s");
  await Promise.all(writes);
  equal(outcomes, [true, true, true, false, false]);
});

test.run();
