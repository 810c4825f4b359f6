/** Tests attempt spans against the real OpenTelemetry SDK. */

import { createRequire } from "node:module";
import { join } from "node:path";
import { SpanKind, SpanStatusCode, trace } from "@opentelemetry/api";
import { InMemorySpanExporter, NodeTracerProvider, SimpleSpanProcessor } from "@opentelemetry/sdk-trace-node";
import { equal, is, ok } from "uvu/assert";
import { until } from "../../../scripts/harness/deadline.ts";
import { PostgresServer, postgresMissing } from "../../../scripts/harness/postgres-server.ts";
import { quiet } from "../../../scripts/harness/quiet.ts";
import { Client, Worker } from "../../../src/client.ts";
import { Kron } from "../../../src/index.ts";
import type { PgPool } from "../../../src/ports.ts";
import { VirtualClock } from "../../../src/testing.ts";
import { adminToken, ServerRig } from "../../client/server-rig.ts";
import { book, module, order } from "../../handler/steps/order-handler.ts";
import { createKron, freshDirectory, noop } from "../../support/runtimes.ts";
import { suite } from "../../support/suite.ts";

const test = suite("tracing");
const exporter = new InMemorySpanExporter();
let isBroken = false;
const throwIfBroken = (): void => ok(!isBroken, "the processor is broken");
const done = () => Promise.resolve();
const breakable = { onStart: throwIfBroken, onEnd: throwIfBroken, forceFlush: done, shutdown: done };
new NodeTracerProvider({ spanProcessors: [new SimpleSpanProcessor(exporter), breakable] }).register();
const tracer = trace.getTracer("test");

test.beforeEach(() => exporter.reset());

/** Calls `work` inside a span with the given name. */
function within<Result>(name: string, work: () => Promise<Result>): Promise<Result> {
  return tracer.startActiveSpan(name, (span) => work().finally(() => span.end()));
}

function attempts() {
  return exporter.getFinishedSpans().filter(({ name }) => name.startsWith("kron.run"));
}

/** Returns one line per attempt: the timer ID, the outcome, and the names of its linked spans. */
function summarizeSpans(): string[] {
  const nameOf = (id: string) => exporter.getFinishedSpans().find((span) => span.spanContext().spanId === id)?.name;
  const lines = attempts().map(({ attributes, links }) =>
    [
      attributes["kron.timer.id"] ?? attributes["kron.job.id"],
      attributes["kron.outcome"],
      ...links.map(({ context }) => nameOf(context.spanId)),
    ].join(" "),
  );
  return lines.sort();
}

function untilAborted({ signal }: { readonly signal: AbortSignal }): Promise<never> {
  return new Promise((_, reject) => signal.addEventListener("abort", () => reject(signal.reason)));
}

for (const place of ["inline", "in a module"]) {
  test(`each step that runs ${place} is a child of its attempt's span`, async () => {
    const clock = new VirtualClock();
    await using kron = createKron({ clock });
    if (place === "inline") kron.task("order", order);
    else kron.task("order", { module, export: "order" });
    await kron.start();
    await kron.enqueue("order", null, { retry: { maxAttempts: 2, base: 1 } });
    await clock.advance("1m");

    const steps = exporter.getFinishedSpans().filter(({ name }) => name === "kron.step");
    const lines = steps.map(({ attributes, parentSpanContext }) => {
      const parent = attempts().find((span) => span.spanContext().spanId === parentSpanContext?.spanId);
      return `${parent?.attributes["kron.attempt"]} ${attributes["kron.step"]} ${attributes["kron.outcome"]}`;
    });
    equal(lines.slice(0, 4), [
      "1 call-2-503 FAILED",
      "2 call-2-503 SUCCEEDED",
      "2 call-3-503 FAILED",
      "3 call-3-503 SUCCEEDED",
    ]);
  });
}

for (const place of ["inline", "in a module", "on a Worker"]) {
  test(`a child's span links to the attempt that invoked it ${place}`, async () => {
    const rig = new ServerRig();
    await rig.start();
    await using _ = { [Symbol.asyncDispose]: () => rig.dispose() };
    await using kron = createKron({ dataDir: join(rig.directory, "data") });
    await using worker = new Worker(rig.address, { token: adminToken, logger: quiet });
    kron.task("page", noop);
    if (place === "inline") kron.task("book", book);
    else if (place === "in a module") kron.task("book", { module, export: "book" });
    else void worker.task("book", book).run();
    await kron.start({ attach: true });
    await (await kron.enqueue("book")).finished();

    const parents = attempts()
      .filter(({ name }) => name === "kron.run book")
      .map((span) => span.spanContext().spanId);
    const children = attempts().filter(({ name }) => name === "kron.run page");
    // The second attempt only ends the first round.
    equal(
      children.map(({ links }) => parents.indexOf(links[0]?.context.spanId ?? "")),
      [0, 0, 2, 3],
    );
  });
}

test("a step's span is active inside it", async () => {
  await using kron = createKron();
  const task = kron.task("mail", ({ step }) => step("send", () => within("query", done)));
  await kron.start();
  await (await task.enqueue()).result();

  const [query, step] = exporter.getFinishedSpans();
  equal([step?.name, query?.parentSpanContext?.spanId], ["kron.step", step?.spanContext().spanId]);
});

test("each attempt gets a span with its outcome, linked to the span that enqueued it", async () => {
  const clock = new VirtualClock("2026-01-01T00:00:00Z");
  await using kron = createKron({ clock });
  kron.task("mail", ({ attempt }) => within("query", async () => ok(attempt > 1, "No route")));
  await kron.start();
  await within("order", () => kron.tenant("acme").enqueue("mail", 1, { id: "job" }));
  await within("setup", () => kron.schedule("hourly", { every: "1h" }, noop));
  await within("button", () => kron.timers.trigger("hourly"));
  await within("first", () => kron.schedule("slow", { after: "1m", timeout: "1s", retry: false }, untilAborted));
  await within("second", () => kron.schedule("slow", { after: "2m", timeout: "1s", retry: false }, untilAborted));
  await kron.schedule("stopped", { after: 0 }, untilAborted);
  await clock.advance("1s");
  await kron.timers.cancel("stopped", { abort: true });
  await clock.advance("90m");
  equal(summarizeSpans(), [
    ...["hourly SUCCEEDED", "hourly SUCCEEDED button", "job FAILED order", "job SUCCEEDED order"],
    ...["slow TIMED_OUT second", "stopped CANCELLED"],
  ]);
  const [failed] = attempts().filter(({ name }) => name === "kron.run mail");
  const { "kron.run.id": _, ...attributes } = failed?.attributes ?? {};
  equal(attributes, {
    "kron.job.id": "job",
    "kron.tenant": "acme",
    "kron.task": "mail",
    "kron.target": "task",
    "kron.run.is_manual": false,
    "kron.run.late_ms": 0,
    "kron.attempt": 1,
    "kron.outcome": "FAILED",
    "error.type": "ERR_ASSERTION",
  });
  equal(
    [failed?.kind, failed?.parentSpanContext, failed?.events[0]?.name],
    [SpanKind.CONSUMER, undefined, "exception"],
  );
  equal(failed?.status, { code: SpanStatusCode.ERROR, message: "No route" });
  const query = exporter.getFinishedSpans().find(({ name }) => name === "query");
  is(query?.parentSpanContext?.spanId, failed?.spanContext().spanId);
});

test("a span's status and exception contain no secrets from the error", async () => {
  await using kron = createKron({ logger: quiet });
  kron.task("login", { retry: false }, () => Promise.reject(new Error('Refused: {"password":"hunter2"}')));
  await kron.start();
  await (await kron.enqueue("login")).finished();
  const exported = JSON.stringify(attempts().map(({ status, events }) => [status, events]));
  equal([exported.includes("Refused"), exported.includes("hunter2")], [true, false]);
});

test("a span contains no secrets from the error's name or code either", async () => {
  await using kron = createKron({ logger: quiet });
  const error = Object.assign(new Error("Denied"), { name: "token=hunter3", code: "token=hunter4" });
  kron.task("named", { retry: false }, () => Promise.reject(error));
  await kron.start();
  await (await kron.enqueue("named")).finished();
  const exported = JSON.stringify(attempts().map(({ attributes, events }) => [attributes, events]));
  equal([exported.includes("Denied"), exported.includes("hunter")], [true, false]);
});

test("span links survive a restart from the journal or a snapshot", async () => {
  const options = { dataDir: freshDirectory(), clock: new VirtualClock("2026-01-01T00:00:00Z"), logger: quiet };
  const first = new Kron({ ...options, snapshot: "file" });
  await first.start();
  await within("early", () => first.schedule("a", { task: "late", after: "1h", payload: 1 }));
  await first.schedule("d", { task: "late", every: "1d" });
  await within("early", () => first.timers.trigger("d"));
  await first.checkpoint();
  await within("later", () => first.enqueue("late", 2, { id: "b" }));
  await first.schedule("c", { task: "late", after: "30m" });
  await first.shutdown();
  await options.clock.advance("2h");
  await using second = createKron(options);
  second.task("late", noop);
  await second.start();
  await options.clock.advance("1m");
  equal(summarizeSpans(), ["a SUCCEEDED early", "b SUCCEEDED later", "c SUCCEEDED", "d SUCCEEDED early"]);
  is(
    attempts().find(({ attributes }) => attributes["kron.job.id"] === "c")?.attributes["kron.run.late_ms"],
    90 * 60_000,
  );
});

test("span links propagate from attached apps and clients to apps and workers", async () => {
  const rig = new ServerRig();
  await rig.start();
  const app = createKron({ dataDir: join(rig.directory, "data") });
  app.task("in-app", noop);
  await app.start({ attach: true });
  const worker = new Worker(rig.address, { token: adminToken, logger: quiet });
  const working = worker.task("in-worker", ({ payload }) => ok(payload !== "bad")).run();
  using client = new Client(rig.address, { token: adminToken });
  await within("app", () => app.enqueue("in-worker", "bad", { id: "a", retry: false }));
  // These share a request.
  await Promise.all([
    within("client", () => client.enqueue("in-app", 1, { id: "b" })),
    within("neighbor", () => client.enqueue("in-app", 1, { id: "b2" })),
    client.enqueue("in-app", 1, { id: "b3" }),
  ]);
  await within("client", () => client.schedule("c", { task: "in-worker", after: 0 }));
  await client.schedule("d", { task: "in-app", every: "1h" });
  await within("client", () => client.timers.trigger("d"));
  const body = JSON.stringify({ jobs: [{ task: "in-app", id: "e" }], traceparent: "wrong" });
  const headers = { authorization: `Bearer ${adminToken}`, "content-type": "application/json" };
  is((await fetch(`http://${rig.address}/v1/jobs`, { method: "POST", headers, body })).status, 200);
  await until(() => attempts().length === 7, "all attempts have finished");
  await Promise.all([worker.shutdown(), working, app.shutdown()]);
  await rig.dispose();
  equal(summarizeSpans(), [
    "a FAILED app",
    "b SUCCEEDED client",
    "b2 SUCCEEDED neighbor",
    "b3 SUCCEEDED",
    "c SUCCEEDED client",
    "d SUCCEEDED client",
    "e SUCCEEDED",
  ]);
});

test("a command receives its attempt's span in TRACEPARENT", async () => {
  await using kron = createKron();
  await kron.start();
  const command = ["sh", "-c", 'echo "$TRACEPARENT" >&2; exit 1'];
  await kron.schedule("t", { after: 0, command, retry: false });
  const { error } = await kron.jobs.finished("t");
  const { traceId, spanId } = attempts()[0]?.spanContext() ?? {};
  is(String(error?.details?.stderr).trim(), `00-${traceId}-${spanId}-01`);
});

test("a span processor that throws doesn't fail the run", async () => {
  await using kron = createKron();
  kron.task("break", () => {
    isBroken = true;
  });
  await kron.start();
  for (const when of ["at the end", "at the start"])
    is((await (await kron.enqueue("break")).finished()).state, "completed", when);
  isBroken = false;
});

if (postgresMissing !== undefined) test.skip("span links propagate through the outbox", postgresMissing);
else {
  test("span links propagate through the outbox", async () => {
    const { Pool } = createRequire(import.meta.url)("pg") as {
      Pool: new (options: object) => PgPool & { end(): Promise<void> };
    };
    const server = await PostgresServer.start("fsync=off");
    const pool = new Pool({ connectionString: server.url });
    const kron = createKron({ outbox: server.url });
    kron.task("receipt", noop);
    await kron.start();
    const transaction = await pool.connect();
    await transaction.query("begin");
    await within("checkout", () => kron.within(transaction).enqueue("receipt", 1, { id: "r" }));
    await transaction.query("commit");
    transaction.release();
    await kron.jobs.finished("r");
    await Promise.all([kron.shutdown(), pool.end()]);
    await server.remove();
    equal(summarizeSpans(), ["r SUCCEEDED checkout"]);
  });
}

test.run();
