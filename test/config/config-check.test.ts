/** Config validation, which reports every problem at once. */

import * as assert from "uvu/assert";
import type { ConfigProblem } from "../../src/config/config-timers.ts";
import { defineConfig } from "../../src/config/kron-options.ts";
import { type ValidatedConfig, validateConfig } from "../../src/config/read-config.ts";
import { isKronError } from "../../src/primitives/errors.ts";
import { systemZones } from "../../src/system/zone-source.ts";
import { suite } from "../support/suite.ts";

const test = suite("config validation");
const zones = systemZones();

type Overrides = { flags?: Record<string, string>; environment?: Record<string, string> };

function check(exported: unknown, { flags = {}, environment = {} }: Overrides = {}): ValidatedConfig {
  return validateConfig({ file: "/x/kron.config.js", exported, flags, environment }, zones);
}

function problems(exported: unknown, overrides: Overrides = {}): readonly ConfigProblem[] {
  try {
    check(exported, overrides);
  } catch (error) {
    assert.ok(isKronError(error, "KRON_CONFIG_INVALID"), String(error));
    return error.details?.problems as readonly ConfigProblem[];
  }
  return [];
}

const paths = (exported: unknown, overrides?: Overrides): string[] =>
  problems(exported, overrides).map(({ path }) => path);

test("defineConfig() returns its argument", () => {
  const config = { timers: { backup: { every: "1h", command: ["true"] } } } as const;
  assert.is(defineConfig(config), config);
});

test("validateConfig() accepts runtime and config-only options", () => {
  const { runtime, drainMs, logLevel, name, timezone } = check({
    dataDir: "d",
    baseDir: "b",
    durability: "group:5ms",
    profile: "edge",
    concurrency: 2,
    maxBacklog: "2GB",
    checkpoint: { every: "5m" },
    history: { count: 5 },
    output: { runs: 3 },
    threads: 2,
    snapshot: "file",
    name: "main",
    timezone: "europe/riga",
    logLevel: "WARN",
    drain: "5s",
    timers: undefined,
  });
  assert.is(Object.keys(runtime).length, 11);
  assert.equal([drainMs, logLevel, name, timezone], [5_000, "warn", "main", "Europe/Riga"]);
  const empty = check(undefined);
  assert.equal([empty.drainMs, empty.logLevel, empty.timezone, empty.timers], [5_000, undefined, undefined, []]);
});

test("flags override environment variables, which override the file", () => {
  const file = { drain: "1s", concurrency: 1, durability: "everysec", timezone: "UTC" };
  const environment = {
    KRON_DRAIN: "2s",
    KRON_CONCURRENCY: "2",
    KRON_TZ: "",
    KRON_LOG_LEVEL: "error",
    KRON_HOME: "/h",
    KRON_PROFILE: "edge",
  };
  const config = check(file, { environment, flags: { drain: "3s" } });
  const origins = [...config.layers].map(([option, { origin, location }]) => [option, origin, location]);
  assert.equal(
    origins.sort(([a = ""], [b = ""]) => (a < b ? -1 : 1)),
    [
      ["concurrency", "environment", "KRON_CONCURRENCY"],
      ["dataDir", "environment", "KRON_HOME"],
      ["drain", "flag", "--drain"],
      ["durability", "file", "durability"],
      ["logLevel", "environment", "KRON_LOG_LEVEL"],
      ["profile", "environment", "KRON_PROFILE"],
      ["timezone", "file", "timezone"],
    ],
  );
  const { concurrency, dataDir, profile } = config.runtime;
  assert.equal([config.drainMs, concurrency, dataDir, profile], [3_000, 2, "/h", "edge"]);
});

test("reports an invalid flag or environment variable by its own name", () => {
  const environment = { KRON_CONCURRENCY: "many", KRON_TZ: "Mars" };
  assert.equal(paths({}, { environment, flags: { drain: "5x", logLevel: "loud" } }).sort(), [
    ...["--drain", "--log-level", "KRON_CONCURRENCY", "KRON_TZ"],
  ]);
});

test("reports all problems at once, each with its path", () => {
  const invalid = {
    concurrensy: 5,
    logger: {},
    checkpoint: { every: "soon" },
    timers: {
      backup: {
        cron: "0 33 * * *",
        command: "pg_dump",
        timezone: "Mars",
        timeout: "5 parsecs",
        retry: { maxDelay: 0, base: 5 },
      },
      "a b": { every: "5s" },
      list: [],
      typo: { evry: "5s", command: ["x"] },
      both: { cron: "bad", every: "5m", http: "ftp://x", module: "./x.js", cwd: "/" },
      shell: { every: "5m", command: "a | b", shell: "yes" },
      fine: { every: "5m", http: "http://x", payload: { n: 1 } },
    },
  };
  const reportedProblems = problems(invalid);
  const reported = new Set(reportedProblems.map(({ path }) => path));
  for (const path of [
    ...["concurrensy", "logger", "checkpoint.every", "timers.backup.cron", "timers.backup.command"],
    ...[
      "timers.backup.timezone",
      "timers.backup.timeout",
      "timers.backup.retry.maxDelay",
      'timers["a b"]',
      "timers.list",
    ],
    ...["timers.typo.evry", "timers.both.cron", "timers.both.module", "timers.both.cwd", "timers.shell.shell"],
  ])
    assert.ok(reported.has(path), `${path} is missing from ${[...reported].join(" ")}`);
  assert.not([...reported].some((path) => path.startsWith("timers.fine")));
  assert.not(reported.has("timers.shell.command"), "a string command is valid when shell is set");
  assert.match(reportedProblems[0]?.hint ?? "", /concurrency/);
  assert.match(reportedProblems[1]?.hint ?? "", /kron\.configure/);
});

test("rejects callback timers and malformed timer definitions", () => {
  assert.match(
    problems({ timers: { a: { every: "5s" } } })[0]?.message ?? "",
    /^Missing target: .* module, command, http, or task/,
  );
  for (const name of ["fn", "func", "handler"]) {
    const [problem] = problems({ timers: { a: { every: "5s", command: ["true"], [name]: "x" } } });
    assert.match(problem?.hint ?? "", /^Callbacks can only be registered from code/);
  }
  assert.equal(paths({ timers: [] }), ["timers"]);
  assert.equal(paths("x"), ["default"]);
  assert.equal(paths({ timers: { " a": { every: "5s", command: ["x"] } } }), ['timers[" a"]']);
  assert.equal(paths({ timers: { a: { every: "5s", command: ["x"], payload: () => 1 } } }), ["timers.a.payload"]);
});

test("cron timers default to the config's time zone", () => {
  const { timers } = check({
    timezone: "Europe/Riga",
    timers: {
      a: { cron: "@daily", command: ["x"] },
      b: { cron: "@daily", timezone: "UTC", command: ["x"] },
      c: { every: "1h", command: ["x"] },
    },
  });
  const timerZones = timers.map(({ definition: { schedule } }) => schedule.kind === "cron" && schedule.timezone);
  assert.equal(timerZones, ["Europe/Riga", "UTC", false]);
});

test("reports a single problem in full, with its hint", () => {
  try {
    check({ drian: "5s" });
    assert.unreachable();
  } catch (error) {
    assert.ok(isKronError(error, "KRON_CONFIG_INVALID"));
    assert.match(error.message, /^\/x\/kron\.config\.js: drian: Unknown config option/);
    assert.is(error.hint, "Did you mean drain?");
  }
});

test("both the types and the validator reject declare in a config file", () => {
  // @ts-expect-error: a config file's timers are always declarations.
  const config = defineConfig({ timers: { once: { after: "1h", task: "mail", declare: true } } });
  assert.equal(paths(config), ["timers.once.declare"]);
});

test.run();
