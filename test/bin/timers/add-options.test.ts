import { resolve } from "node:path";
import { pathToFileURL } from "node:url";
import * as assert from "uvu/assert";
import { type AddOptions, parseAddOptions } from "../../../bin/commands/timers/timer-add.ts";
import { CommandError } from "../../../bin/exit-codes.ts";
import { flagForOption } from "../../../bin/flags/option-flags.ts";
import { Output } from "../../../bin/format/output.ts";
import { eventJson, formatEventLine } from "../../../bin/format/timer-text.ts";
import { withZoneLabels } from "../../../bin/format/times.ts";
import { parseScheduleOptions } from "../../../src/core/options/options.ts";
import { decodeValue } from "../../../src/core/values/encoded-value.ts";
import { localZoneName, systemZones } from "../../../src/system/zone-source.ts";
import { suite } from "../../support/suite.ts";
import { plainOutput } from "../plain-output.ts";

const test = suite("timer add options");

/** Parses command-line options the way `schedule()` would. */
function parse(options: AddOptions, ...words: readonly string[]) {
  return parseScheduleOptions("t", parseAddOptions(options, words), () => undefined, flagForOption);
}

function errorFor(options: AddOptions, ...words: readonly string[]): string {
  try {
    parse(options, ...words);
  } catch (error) {
    assert.instance(error, Error);
    return (error as Error).message;
  }
  throw new Error("The options were accepted, but should have been rejected");
}

test("omitted options get schedule()'s defaults", () => {
  const { definition, payload } = parse({ every: "1h" }, "true");
  const plain = parseScheduleOptions("t", { every: "1h", command: ["true"], cwd: resolve(".") }, () => undefined);
  assert.equal([definition, payload], [plain.definition, undefined]);
});

test("maps schedule and policy options", () => {
  const { definition, payload } = parse(
    {
      cron: "0 9 * * *",
      dst: "skip",
      dayMatch: "and",
      overlap: "allow",
      maxAttempts: "7",
      retryBackoff: "linear",
      retryBase: "5s",
      retryMaxDelay: "1m",
      retryJitter: true,
      misfire: "all",
      misfireWithin: "2h",
      misfireMax: "9",
      timeout: "1m",
      grace: "2s",
      jitter: "30s",
      jitterMode: "random",
      concurrency: "3",
      historyCount: "10",
      historyAge: "2d",
      payload: '{"at":{"$int64":"5"}}',
    },
    "true",
  );
  assert.equal(definition.schedule, {
    kind: "cron",
    expression: "0 9 * * *",
    timezone: "UTC",
    dst: "skip",
    dayMatch: "and",
  });
  assert.equal(definition.retry, {
    maxAttempts: 7,
    backoff: "linear",
    baseMs: 5_000,
    maxDelayMs: 60_000,
    jitter: true,
  });
  assert.equal(definition.misfire, { mode: "all", withinMs: 7_200_000, max: 9 });
  const { overlap, timeoutMs, graceMs, jitterMs, jitterMode, concurrency, history } = definition;
  assert.equal([overlap, timeoutMs, graceMs, jitterMs, jitterMode], ["allow", 60_000, 2_000, 30_000, "random"]);
  assert.equal([concurrency, history], [3, { count: 10, ageMs: 172_800_000 }]);
  assert.equal(decodeValue(payload), { at: 5n });
  assert.equal(parse({ at: "2030-01-01T00:00:00Z" }, "true").atMs, Date.UTC(2030, 0));
});

test("a command keeps its arguments and defaults to the current directory", () => {
  const { target } = parse({ every: "1h", env: ["A=1", "B=x=y"] }, "sh", "-c", "echo  $A").definition;
  assert.equal(target, {
    kind: "command",
    command: ["sh", "-c", "echo  $A"],
    cwd: resolve("."),
    env: { A: "1", B: "x=y" },
    shell: false,
  });
  const shell = parse({ every: "1h", shell: true, cwd: "sub" }, "echo", "a | b").definition.target;
  assert.equal(shell, { kind: "command", command: ["echo a | b"], cwd: resolve("sub"), env: {}, shell: true });
});

test("resolves a module path against the current directory", () => {
  const options = { every: "1h", module: "./jobs/a.js", export: "run", isolate: "process", maxHeap: "64MB" };
  const { target } = parse({ ...options, maxRunsPerThread: "5", maxMemory: "1GB" }).definition;
  assert.equal(target, {
    kind: "module",
    path: pathToFileURL(resolve("jobs/a.js")).href,
    export: "run",
    isolate: "process",
    maxHeapMb: 64,
    maxRunsPerThread: 5,
    maxMemoryBytes: 2 ** 30,
  });
  const url = parse({ every: "1h", module: "file:///jobs/a.js" }).definition.target;
  assert.is(url.kind === "module" && url.path, "file:///jobs/a.js");
});

test("--task sets a task target", () => {
  assert.equal(parse({ every: "1h", task: "send-mail" }).definition.target, { kind: "task", task: "send-mail" });
});

test("maps an HTTP target's method, headers, body, and success statuses", () => {
  const options = { every: "1h", http: "https://example.org/x", method: "PUT", success: "2xx, 404" };
  const { target } = parse({ ...options, header: ["X-A: b: c", "accept:*/*"], body: '{"a":1}' }).definition;
  assert.ok(target.kind === "http");
  assert.equal([target.method, target.url, target.body], ["PUT", "https://example.org/x", { a: 1 }]);
  assert.equal(Object.fromEntries(target.headers), { "x-a": "b: c", accept: "*/*" });
  assert.equal(target.success, [
    [200, 299],
    [404, 404],
  ]);
  const plain = parse({ every: "1h", http: "https://example.org/x", body: "5" }).definition.target;
  assert.equal(plain.kind === "http" && [plain.method, plain.body], ["POST", "5"]);
});

test("rejects invalid options without echoing secrets", () => {
  for (const [options, words, message] of [
    [{ every: "1h" }, [], /exactly one target: --module, --http, --task, or a command/],
    [{ every: "1h", module: "a" }, ["true"], /exactly one/],
    [{ every: "1h", http: "http://a/", module: "a" }, [], /exactly one/],
    [{ every: "1h", task: "send-mail" }, ["true"], /exactly one/],
    [{ every: "1h", body: "x" }, ["true"], /require --http/],
    [{ every: "1h", concurrency: "1.5" }, ["true"], /--concurrency to be an integer from 1 to 100000, got "1.5"/],
    [{ every: "1h", payload: "{" }, ["true"], /--payload to be JSON/],
    [{ every: "1h", jitterMode: "random" }, ["true"], /--jitter to be a duration/],
    [{ every: "1h", misfireMax: "3" }, ["true"], /--misfire-max requires mode/],
    [{ every: "1h", shell: true }, [], /string for the shell/],
    [{ every: "1h", retryBase: "soon" }, ["true"], /Expected --retry-base to be a duration such as "30s"/],
    [{ every: "1h", maxMemory: "1GB" }, ["true"], /--max-memory requires --module/],
    [{}, ["true"], /exactly one schedule: --cron, --every, --after, or --at/],
  ] as const) {
    assert.match(errorFor(options, ...words), message);
  }
  assert.not.match(errorFor({ every: "1h", env: ["s3cret"] }, "true"), /s3cret/);
  assert.not.match(errorFor({ every: "1h", http: "http://a/", header: ["s3cret"] }), /s3cret/);
  assert.instance(catchError({ every: "1h" }), CommandError);
});

test("formats an event as one line or one JSON object", () => {
  const zone = withZoneLabels(systemZones().get("UTC"));
  const output = new Output(plainOutput);
  const event = {
    type: "RUN_FAILED",
    timerId: "a",
    runId: "run_1",
    attempt: 2,
    atMs: 1_500,
    durationMs: 25,
    error: { name: "Error", message: "boom\nsecond" },
  };
  assert.is(
    formatEventLine({ type: "RUN_FAILED", event }, zone, output),
    "1970-01-01 00:00:01.500 UTC  RUN_FAILED           a  run_1 attempt 2 in 25ms Error: boom second",
  );
  assert.equal(eventJson({ type: "RUN_FAILED", event }), { version: 1, ...event });
  assert.match(
    formatEventLine({ type: "DROPPED", event: { count: 7 } }, zone, output),
    /^ {27} {2}DROPPED {14}7 events$/,
  );
  const line = { timerId: "a", runId: "run_1", attempt: 1, atMs: 0, level: "info", message: "hello" };
  assert.match(formatEventLine({ type: "LOG", event: line }, zone, output), /a {2}run_1 attempt 1 hello$/);
});

test("--tz applies only to --cron", () => {
  const zoneOf = (options: AddOptions) => parseAddOptions(options, ["true"], "Europe/Berlin").timezone;
  assert.is(zoneOf({ cron: "0 9 * * 1-5" }), "Europe/Berlin");
  assert.is(zoneOf({ every: "1h" }), undefined);
});

test("the local time zone falls back to UTC when TZ is empty", () => {
  const { TZ } = process.env;
  process.env.TZ = "";
  assert.is(localZoneName(), "UTC");
  if (TZ === undefined) delete process.env.TZ;
  else process.env.TZ = TZ;
});

test.run();

function catchError(options: AddOptions): unknown {
  try {
    return parseAddOptions(options, []);
  } catch (error) {
    return error;
  }
}
