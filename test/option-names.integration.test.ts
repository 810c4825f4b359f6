/**
 * Enforces the conventions for options and flags: shared duration and size parsers, no units in names, `max` as a
 * prefix, one name per setting, and a suggestion for unknown names. Options come from the package's type declarations,
 * and flags from the command tree.
 */

import { writeFileSync } from "node:fs";
import { join } from "node:path";
import * as assert from "uvu/assert";
import { createProgram } from "../bin/program.ts";
import { parseShutdownOptions } from "../src/app/call-arguments.ts";
import { Client, Worker } from "../src/client.ts";
import { validateConfig } from "../src/config/read-config.ts";
import type { Operation } from "../src/contract/operations/operation.ts";
import { operations } from "../src/contract/operations.ts";
import { parsePauseOptions } from "../src/contract/params.ts";
import { routes } from "../src/contract/routes.ts";
import { optionHint } from "../src/core/options/option-parser.ts";
import { parseScheduleOptions } from "../src/core/options/options.ts";
import { batch, Kron } from "../src/index.ts";
import { KronError } from "../src/primitives/errors.ts";
import { systemZones } from "../src/system/zone-source.ts";
import { runTask, VirtualClock } from "../src/testing.ts";
import { kron, scratchDirectory } from "./bin/command-line.ts";
import { allCommands } from "./bin/command-tree.ts";
import { exportsOf } from "./docs/declarations.ts";
import { suite } from "./support/suite.ts";

const test = suite("option names");
const server = "http://127.0.0.1:1";
const timer = (options: object) => parseScheduleOptions("t", options, () => undefined);
const hourly = (options: object) => timer({ every: "1h", ...options });

/** Passes each kind of options to the code that parses it. Every kind with a duration or size must be listed. */
const parsers: Readonly<Record<string, (options: never) => unknown>> = {
  KronOptions: (options) => new Kron(options),
  CheckpointOptions: (checkpoint) => new Kron({ checkpoint }),
  HistoryOptions: (history) => new Kron({ history }),
  OutputOptions: (output) => new Kron({ output }),
  StoreOptions: (store: object) => new Kron({ store: { url: "postgres://localhost/x", ...store } }),
  StartOptions: (options) => new Kron().start(options),
  DrainOptions: (options) => new Kron().drain(options),
  ShutdownOptions: (options) => new Kron().shutdown(options),
  TimerOptions: (options: object) => ("after" in options ? timer(options) : hourly(options)),
  AttemptOptions: hourly,
  TargetOptions: (options: object) => hourly({ module: "x.js", ...options }),
  HttpOptions: (http) => hourly({ http }),
  RetryOptions: (retry) => hourly({ retry }),
  MisfireOptions: (misfire) => hourly({ misfire }),
  JitterOptions: (jitter) => hourly({ jitter }),
  ExpectOptions: (expect) => hourly({ expect }),
  NotifyOptions: (rule: object) => new Kron({ notify: [{ task: "t", ...rule }] }),
  BatchOptions: (options: object) => batch({ size: 1, ...options }, () => undefined),
  StepOptions: (options) => runTask(({ step }) => step("s", () => undefined, options)),
  TaskOptions: (options) => new Kron().task("t", options, () => undefined),
  // A Kron that hasn't been started rejects, but only after validating the job's options.
  JobOptions: (options: object) =>
    new Kron().enqueue("t", null, { id: "j", ...options }).catch((error: KronError) => {
      if (error.code !== "KRON_NOT_STARTED") throw error;
    }),
  KronConfig: (exported) => validateConfig({ file: "x.js", exported, flags: {}, environment: {} }, systemZones()),
  ClientOptions: (options) => new Client(server, options),
  PauseAllOptions: (options) => parsePauseOptions("all.pause", options),
  QueuePauseOptions: (options) =>
    new Kron()
      .queue("q")
      .pause(options)
      .catch((error: KronError) => {
        if (error.code !== "KRON_NOT_STARTED") throw error;
      }),
  TimersFilter: (filter) => new Client(server).list(filter),
  JobFilter: (filter) => new Client(server).jobs.count(filter),
  JobListQuery: (query) => new Client(server).jobs.list(query),
  BulkFilter: (filter: object) => new Client(server).jobs.pauseMany({ all: true, ...filter }),
  BulkOptions: (options) => new Client(server).jobs.pauseMany({ all: true }, options),
  EventsFilter: (filter) => new Client(server).events(filter).next(),
  HistoryQuery: (query) => new Client(server).timers.history("t", query),
  "Client.schedule": (extraOptions) => new Client(server).schedule("t", { every: "1h", task: "t" }, extraOptions),
  WorkerOptions: (options) => new Worker(server, options),
  VirtualClockOptions: (options) => new VirtualClock(0, options),
  "Worker.shutdown": (options) => new Worker(server).shutdown(options),
  "Worker.stopTask": (options) => new Worker(server).task("t", () => undefined).stopTask("t", options),
  // A worker with no tasks rejects, but only after validating its options.
  "Worker.runOnce": (options) =>
    new Worker(server).runOnce(options).catch((error: KronError) => {
      if (error.details?.option !== "task") throw error;
    }),
};

/** Lists every field of the options interfaces and of methods' inline option objects. */
function allOptions(): { readonly kind: string; readonly name: string; readonly type: string }[] {
  const declarations = [...exportsOf("index"), ...exportsOf("client"), ...exportsOf("testing")];
  const byName = new Map(declarations.map((item) => [item.name, item]));
  return [...byName.values()].flatMap(({ kind, name: owner, members }) =>
    [...members].flatMap(([member, type]) => {
      if (/(Options|Query|Filter|Config)$/.test(owner)) return [{ kind: owner, name: member, type }];
      const inline = kind === "class" ? [...type.matchAll(/readonly (\w+)\?: ([^;]+);/g)] : [];
      return inline.map(([, name = "", fieldType = ""]) => ({ kind: `${owner}.${member}`, name, type: fieldType }));
    }),
  );
}

const options = allOptions();
const flags = [...allCommands()].flatMap(([path, command]) =>
  command.options.map(({ long, short, flags: text, hidden }) => {
    return { path: path.slice("kron ".length), flag: long ?? short ?? "", value: /<(.*)>/.exec(text)?.[1], hidden };
  }),
);

async function errorOf(call: () => unknown): Promise<KronError> {
  try {
    await call();
  } catch (error) {
    return error as KronError;
  }
  throw new Error(`The call should have been rejected: ${call}`);
}

const run = (words: readonly string[]) => createProgram().parseAsync(words, { from: "user" });

test("no option or flag has a unit in its name or max as a suffix", () => {
  assert.ok(options.length > 100 && flags.length > 100, "the options were found");
  // Dashboard methods and MCP tools take their operation's input as options.
  const inputs = Object.values<Operation>(operations).filter(
    ({ http, role }) => http !== undefined && role !== "admin",
  );
  const members = inputs.flatMap(({ input }) => Object.keys(input?.json.properties ?? {}));
  const names = [
    ...[...options.map(({ name }) => name), ...members].map((name) => name.replaceAll(/[A-Z]/g, "-$&").toLowerCase()),
    ...flags.map(({ flag }) => flag),
  ];
  assert.equal(
    names.filter((name) => /(^|-)(ms|millis|secs?|seconds|minutes|bytes|[kmg]i?b)$/.test(name)),
    [],
  );
  // These map to `misfire.max` and `debounce.max`.
  assert.equal(
    [...new Set(names)].filter((name) => /-(max|min)$/.test(name)),
    ["--misfire-max", "--debounce-max"],
  );
});

test("every duration and size option accepts strings and numbers, and uses the shared parser", async () => {
  const forms = [
    { type: "DurationInput", text: "2m", number: 120_000, expectedMessage: 'to be a duration such as "30s"' },
    { type: "SizeInput", text: "32MB", number: 33_554_432, expectedMessage: 'to be a size such as "512MB"' },
  ];
  for (const { type, text, number, expectedMessage } of forms) {
    const found = options.filter((item) => item.type.includes(type));
    assert.ok(found.length > 5, type);
    for (const { kind, name } of found) {
      const parse = (value: unknown) => parsers[kind]?.({ [name]: value } as never);
      assert.ok(kind in parsers, `${kind} needs a parser in this test`);
      for (const value of name === "wait" ? ["2s", 2_000] : [text, number]) await parse(value);
      assert.match((await errorOf(() => parse("much"))).message, `${name} ${expectedMessage}`);
    }
  }
});

test("every duration and size flag uses the shared parser and is named in its error", async () => {
  const directory = scratchDirectory();
  const app = join(directory, "app.js");
  writeFileSync(app, "");
  const requiredArgs: Readonly<Record<string, readonly string[]>> = {
    "timer add": ["t", "--module", app],
    "timer trigger": ["t", "--wait"],
    enqueue: ["t", "--id", "j", "--wait"],
    supervise: [app],
    pause: ["--all"],
    "queue pause": ["q"],
    "install-service": ["--app", app, "--dry-run"],
    "worker start": [app],
    "server join": ["127.0.0.1:1", "--raft", "127.0.0.1:2"],
    "cluster join": ["127.0.0.1:1", "--raft", "127.0.0.1:2"],
    "token create": ["t", "--role", "admin"],
  };
  for (const { path, flag, value } of flags) {
    // An update shares the flags of `timer add` or `enqueue`, but the runtime validates them after merging in the
    // current options.
    if ((value !== "duration" && value !== "size") || path === "timer update" || path === "job update") continue;
    const schedule = path === "timer add" && flag !== "--every" && flag !== "--after" ? ["--every", "1h"] : [];
    const words = [
      ...path.split(" "),
      ...(requiredArgs[path] ?? []),
      ...schedule,
      flag,
      "much",
      "--data-dir",
      directory,
    ];
    const { message } = await errorOf(() => run(words));
    assert.match(message, `Expected ${flag} to be a ${value} such as`, `${words.join(" ")}: ${message}`);
  }
});

test("a duration flag needs a unit", () => {
  const words = ["timer", "add", "t", "--every", "1m", "--timeout", "30", "--task", "t"];
  const { stderr, exitCode } = kron([...words, "--data-dir", scratchDirectory()]);
  assert.is(exitCode, 2);
  assert.match(stderr, /--timeout .*missing unit/);
});

test("a flag takes the same kind of value in every command, and no placeholder is a unit", () => {
  const values = new Map<string, Set<string | undefined>>();
  for (const { flag, value, hidden } of flags) {
    if (!hidden) values.set(flag, (values.get(flag) ?? new Set()).add(value));
    assert.not.match(value ?? "", /^(ms|seconds|time|bytes|mb)$/, flag);
  }
  const mixed = [...values].filter(([, kinds]) => kinds.size > 1).map(([flag]) => flag);
  // `kron events --after` takes an entry index, and `kron server start --http` takes a listen address. As in the
  // library, a pause's `--until` is in the future, so unlike a filter's, it can't be a duration ago. A job restarts `--from` a
  // step, and the journal is printed from an index.
  assert.equal(mixed.sort(), ["--after", "--from", "--http", "--until"]);
});

test("flag aliases exist only for Kron for Python and crontab compatibility", async () => {
  const hidden = flags.filter((item) => item.hidden).map(({ path, flag }) => `${path} ${flag}`);
  assert.equal(hidden.sort(), ["audit query --from", "audit query --to", "audit tail -l", "import crontab --zone"]);
  const crontab = allCommands().get("kron import crontab");
  crontab?.parseOptions(["--zone", "UTC"]);
  assert.is(crontab?.getOptionValue("tz"), "UTC");
});

test("every parser listed here rejects unknown options", async () => {
  for (const [kind, parse] of Object.entries(parsers)) {
    const { code, message } = await errorOf(() => parse({ colour: "red" } as never));
    assert.match(
      `${code} ${message}`,
      /^KRON_(OPTION|CONFIG)_INVALID .*Unknown (config )?option: "([\w[\]]+\.)?colour"/,
      kind,
    );
  }
});

test("suggests the correct name for common alternative spellings", async () => {
  for (const [kind, name, suggestion] of [
    ["ShutdownOptions", "timeoutMs", "drain"],
    ["Worker.shutdown", "timeoutMs", "drain"],
    ["Worker.shutdown", "timeout", "drain"],
    ["VirtualClockOptions", "timeoutMs", "timeout"],
    ["VirtualClockOptions", "workMs", "workTimeout"],
    ["KronOptions", "hostModules", "isolate"],
    ["KronOptions", "logs", "output"],
    ["KronOptions", "orphanGrace", "orphanAfter"],
    ["KronOptions", "tz", "timezone"],
    ["KronConfig", "drainMs", "drain"],
    ["HistoryOptions", "bytes", "size"],
    ["OutputOptions", "runBytes", "runSize"],
    ["HistoryQuery", "before", "until"],
    ["JobFilter", "before", "until"],
    ["JobFilter", "timerId", "timer"],
    ["RetryOptions", "cap", "maxDelay"],
    ["JitterOptions", "max", "maxDelay"],
    ["TimerOptions", "resourceLimits", "maxHeap"],
    ["TimerOptions", "maxRunsPerWorker", "maxRunsPerThread"],
    ["WorkerOptions", "lease_seconds", "lease"],
  ] as const) {
    const { hint } = await errorOf(() => parsers[kind]?.({ [name]: 1 } as never));
    assert.is(hint, `Did you mean ${suggestion}?`, `${kind} ${name}`);
  }
  assert.is(optionHint("resource_limits", new Set(["max_memory", "max_heap"])), "Did you mean max_heap?");
  for (const [line, suggestion] of [
    ["timer add t --retry 5", "--max-attempts"],
    ["timer add t --timezone=UTC", "--tz"],
    ["timer trigger t --wait --timeout 1m", "--wait-timeout"],
    ["runtime shutdown --timeout 1m", "--drain"],
    ["token create t --role admin --grace 1h", "--keep-old"],
    ["events --until 5", "--to"],
    ["timer history t --before 1h", "--until"],
  ] as const) {
    assert.is((await errorOf(() => run(line.split(" ")))).hint, `Did you mean ${suggestion}?`, line);
  }
});

test("no exported field is named for seconds, minutes, KB, MB or GB, and only a Date ends in At", () => {
  const members = [...exportsOf("index"), ...exportsOf("client")].flatMap(({ members: all }) => [...all]);
  const violations = members.filter(
    ([name, type]) => /(Seconds|Minutes|[KMG]b)$/.test(name) || (/At$/.test(name) && type !== "Date"),
  );
  assert.equal(violations, []);
});

test("the HTTP API uses ID aliases and seconds only for Kron for Python compatibility", () => {
  const found = JSON.stringify(routes).matchAll(/"(name|timer|\w+Seconds)":\{[^{}]*"description":"([^"]*)"/g);
  // A cluster node's `name` isn't an alias: it's a separate field from the integer `id`, set by options that have "id"
  // in their names.
  const nodeName = "The node's `--node-id` or `cluster.id`, if it has one";
  // Nor is the filter for a timer's jobs.
  const described = [...found].filter(([, name, text = ""]) =>
    name === "name" ? /\bid\b/.test(text) && text !== nodeName : name !== "timer" || !/\bjobs\b/.test(text),
  );
  assert.equal([...new Set(described.map(([, name]) => name))].sort(), ["leaseSeconds", "name", "timer"]);
  for (const [, , text] of described) assert.match(text ?? "", /^Kron for Python compatibility/);
});

test("shutdown() treats a numeric timeout as seconds and a numeric drain as milliseconds", () => {
  const inputs = [
    {},
    { timeout: 5 },
    { timeout: 0.25 },
    { timeout: "5" },
    { timeout: "1m" },
    { timeout: 0 },
    { drain: 5 },
  ];
  assert.equal(inputs.map(parseShutdownOptions), [5_000, 5_000, 250, 5_000, 60_000, 0, 5]);
  for (const timeout of [-1, Number.NaN, Number.POSITIVE_INFINITY, 1e30, null])
    assert.throws(
      () => parseShutdownOptions({ timeout }),
      (error: unknown) => error instanceof KronError,
      String(timeout),
    );
});

test.run();
