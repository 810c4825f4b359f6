/** The public `Worker` over HTTP, against a scripted server. */

import * as assert from "uvu/assert";
import { isKronError, KronError, type RunContext, Worker, type WorkerOptions } from "../../src/client.ts";
import { processName } from "../../src/system/process/process-name.ts";
import { suite } from "../support/suite.ts";
import { HttpDouble, type ReceivedRequest, type Reply } from "./http-double.ts";

const test = suite("worker over HTTP");

const open: (() => Promise<unknown>)[] = [];
test.afterEach(async () => {
  for (const close of open.splice(0)) await close();
});

const run = {
  timer_id: "digest",
  job_id: "digest@run_1",
  tenant_id: "shop",
  run_id: "run_0000000007",
  task: "mail",
  payload: { to: "ada" },
  attempt: 2,
  max_attempts: 5,
  fencing_token: 41,
  idempotency_key: "digest:1",
  is_manual: false,
  missed_count: 3,
  scheduled_at: "2026-01-01T00:00:00.000Z",
  due_at: "2026-01-01T00:00:01.000Z",
  lease_ms: 30_000,
  timeout_ms: 0,
  grace_ms: 5_000,
};

/** Starts a server that returns one of `runs` per poll, then leaves further polls hanging. */
async function serve(runs: unknown[], override: (request: ReceivedRequest) => Reply | undefined = () => undefined) {
  const reported: unknown[] = [];
  const double = await HttpDouble.listen((request) => {
    const reply = override(request);
    if (reply !== undefined) return reply;
    if (request.path === "/v1/workers/poll") {
      const next = runs.shift();
      return next === undefined ? undefined : { json: { runs: [next] } };
    }
    if (request.path !== "/v1/runs/complete") return { json: { ok: true } };
    const { runs: finished } = request.body as { readonly runs: readonly unknown[] };
    reported.push(...finished);
    return { json: { runs: finished.map(() => ({ ok: true })) } };
  });
  open.push(() => double.close());
  return { double, reported };
}

function createWorker(double: HttpDouble, options: WorkerOptions = {}): Worker {
  const worker = new Worker(`http://${double.address}`, { token: "secret", id: "w1", ...options });
  open.unshift(() => worker.shutdown({ drain: 100 }));
  return worker;
}

test("passes the standard run context to a handler and reports its result", async () => {
  const { double, reported } = await serve([run]);
  const worker = createWorker(double);
  const seen: RunContext<{ to: string }>[] = [];
  worker.task<{ to: string }>("mail", (context) => {
    seen.push(context);
    return { sent: context.payload.to };
  });
  assert.is(await worker.runOnce(), true);
  const [context] = seen;
  assert.equal(
    [context?.timerId, context?.runId, context?.attempt, context?.maxAttempts, context?.missedCount],
    ["digest", "run_0000000007", 2, 5, 3],
  );
  assert.equal([context?.idempotencyKey, context?.fencingToken, context?.isManual], ["digest:1", 41, false]);
  assert.is(context?.scheduledAt.getTime(), Date.UTC(2026, 0, 1));
  assert.is(context?.dueAt.getTime(), Date.UTC(2026, 0, 1, 0, 0, 1));
  const { duration_us } = reported[0] as { readonly duration_us: unknown };
  assert.type(duration_us, "number");
  assert.equal(reported, [
    { run_id: "run_0000000007", fencing_token: 41, outcome: "succeeded", result: { sent: "ada" }, duration_us },
  ]);
  assert.equal(double.received[0]?.body, {
    worker_id: "w1",
    tasks: ["mail"],
    lease_ms: 30_000,
    process: processName(),
  });
  assert.is(double.received[0]?.token, "Bearer secret");
});

test("run() processes jobs until shutdown() cancels the pending poll", async () => {
  const { double, reported } = await serve([run, { ...run, fencing_token: 42 }]);
  const worker = createWorker(double);
  let finished = 0;
  const both = new Promise<void>((resolve) => {
    worker.task("mail", async () => {
      finished += 1;
      if (finished === 2) resolve();
      throw new Error("No such mailbox");
    });
  });
  const running = worker.run();
  await both;
  await worker.shutdown();
  await running;
  assert.is(reported.length, 2);
  assert.equal((reported[0] as { error: { message: string } }).error.message, "No such mailbox");
  const error: unknown = await worker.run().catch((thrown: unknown) => thrown);
  assert.ok(isKronError(error, "KRON_STOPPED"));
});

test("run() rejects if registration fails permanently", async () => {
  const { double } = await serve([], () => ({ status: 401, json: { error: "unauthorized" } }));
  const worker = createWorker(double).task("mail", () => undefined);
  const error: unknown = await worker.run().catch((thrown: unknown) => thrown);
  assert.ok(isKronError(error, "KRON_UNAUTHORIZED"));
});

test("runOnce() returns false if no run arrives in time or the worker shuts down", async () => {
  const { double } = await serve([], ({ path }) =>
    path === "/v1/workers/poll" && double.received.length === 2 ? { json: { runs: [] } } : undefined,
  );
  const worker = createWorker(double).task("mail", () => undefined);
  assert.is(await worker.runOnce({ wait: "1s" }), false);
  const waiting = worker.runOnce();
  await worker.shutdown();
  assert.is(await waiting, false);
});

test("heartbeats carry progress updates and cancellations", async () => {
  const stop = [{ run_id: run.run_id, fencing_token: 41, reason: "requested" }];
  const { double, reported } = await serve([run], ({ path }) =>
    path === "/v1/workers/heartbeat" ? { json: { ok: true, known: true, stop } } : undefined,
  );
  const worker = createWorker(double);
  worker.task("mail", ({ signal, progress }) => {
    progress(0.5, "halfway");
    return new Promise((_, reject) => {
      signal.addEventListener("abort", () => reject(signal.reason as Error));
    });
  });
  await worker.runOnce();
  const heartbeat = double.received.find(({ path }) => path === "/v1/workers/heartbeat")?.body;
  assert.equal(heartbeat, {
    worker_id: "w1",
    holds: [run.run_id],
    progress: [{ run_id: run.run_id, fencing_token: 41, progress: { fraction: 0.5, note: "halfway" } }],
  });
  assert.is((reported[0] as { error: { code: string } }).error.code, "KRON_CANCELLED");
});

test("rejects invalid options and task definitions immediately", () => {
  const invalid: (() => unknown)[] = [
    () => new Worker("ftp://a"),
    () => new Worker("a", { token: "two words" }),
    () => new Worker("a", { concurrency: 0 }),
    () => new Worker("a", { lease: "1ms" }),
    () => new Worker("a", { tls: { ca: 5 } } as unknown as WorkerOptions),
    () => new Worker("a").task("mail", undefined as unknown as () => void),
    () => new Worker("a").task("mail", () => 1).task("mail", () => 2),
  ];
  for (const create of invalid) assert.throws(create, (error: unknown) => error instanceof KronError);
});

test("still reports a result if the token function briefly returns an empty string", async () => {
  const { double, reported } = await serve([run]);
  const nextTokens: string[] = [];
  const worker = createWorker(double, { token: () => nextTokens.pop() ?? "secret", logger: false });
  await worker.task("mail", () => void nextTokens.push("")).runOnce();
  assert.is(reported.length, 1);
});

test.run();
