import * as assert from "uvu/assert";
import { encodeTarget } from "../../../src/core/model/items/definition.ts";
import { parseSize } from "../../../src/core/options/option-parser.ts";
import { parseScheduleOptions } from "../../../src/core/options/options.ts";
import { maxTargetBytes, parseTarget, targetOptionNames } from "../../../src/core/options/target-options.ts";
import { isKronError } from "../../../src/primitives/errors.ts";
import { suite } from "../../support/suite.ts";

const test = suite("target options");

/** Asserts that `options` is rejected with an error that names `option` and matches `message`. */
function assertInvalidTarget(options: object, option: string, message: RegExp): void {
  assert.throws(
    () => parseTarget(options as Readonly<Record<string, unknown>>),
    (error: unknown) =>
      isKronError(error, "KRON_OPTION_INVALID") && error.details?.option === option && message.test(error.message),
    `${option} ${String(message)}`,
  );
}

test("defaults to a callback target", () => {
  assert.equal(parseTarget({}), { kind: "callback" });
  assert.equal(parseTarget({ module: undefined, env: undefined }), { kind: "callback" });
});

test("rejects multiple targets, and options that belong to another target", () => {
  assertInvalidTarget({ module: "a.js", http: "http://a" }, "module", /at most one of .* got module and http/);
  assertInvalidTarget({ export: "run" }, "export", /requires module$/);
  assertInvalidTarget({ command: ["a"], maxMemory: 5 }, "maxMemory", /requires module, and can't be used with command/);
  assertInvalidTarget({ http: "http://a", env: {} }, "env", /requires command, and can't be used with http/);
  for (const name of targetOptionNames.filter(
    (candidate) => !["module", "command", "http", "task"].includes(candidate),
  ))
    assertInvalidTarget({ [name]: 1 }, name, / requires /);
});

test("task: requires a printable name", () => {
  assert.equal(parseTarget({ task: " send-mail " }), { kind: "task", task: "send-mail" });
  assertInvalidTarget({ task: "mail", http: "http://a" }, "http", /at most one of .* got http and task/);
  assertInvalidTarget({ task: "" }, "task", /got an empty string/);
  assertInvalidTarget({ task: 5 }, "task", /a string, got 5/);
  assertInvalidTarget({ task: "x".repeat(201) }, "task", /at most 200 characters, got 201/);
  assertInvalidTarget({ task: "a\u202eb" }, "task", /no control characters/);
});

test("module: applies defaults, and accepts every option and file URLs", () => {
  assert.equal(parseTarget({ module: " ./a.js " }), {
    kind: "module",
    path: "./a.js",
    export: "default",
    isolate: "thread",
    maxHeapMb: 0,
    maxRunsPerThread: 0,
    maxMemoryBytes: 0,
  });
  const options = { export: "run", isolate: "process", maxHeap: "63.5MB" };
  assert.equal(parseTarget({ module: "a", ...options, maxRunsPerThread: 9, maxMemory: "512MB" }), {
    kind: "module",
    path: "a",
    export: "run",
    isolate: "process",
    maxHeapMb: 64,
    maxRunsPerThread: 9,
    maxMemoryBytes: 512 * 1024 * 1024,
  });
  const path = (module: unknown): unknown => (parseTarget({ module }) as { path?: string }).path;
  assert.is(path(new URL("file:///a%20b.js")), "file:///a%20b.js");
  assert.is(path("C:\\jobs\\a.js"), "C:\\jobs\\a.js");
  assert.is(path("/jobs/a:b.js"), "/jobs/a:b.js");
});

test("module: errors name the option", () => {
  for (const module of [null, 5, true, {}, [], { href: null }, { href: 7 }, Symbol("s")])
    assertInvalidTarget({ module }, "module", /Expected module to be a string, got/);
  assertInvalidTarget({ module: "  " }, "module", /got an empty string/);
  assertInvalidTarget({ module: "x".repeat(4_097) }, "module", /at most 4096 characters, got 4097/);
  assertInvalidTarget({ module: "a\0b" }, "module", /can't contain NUL/);
  assertInvalidTarget({ module: "a\ud800" }, "module", /lone surrogates/);
  for (const module of ["https://a/b.js", "data:text/javascript,1", "node:fs", new URL("http://a/b.js")])
    assertInvalidTarget({ module }, "module", /a path or a file: URL, got a "\w+:" URL/);
  assertInvalidTarget({ module: "a", export: "" }, "export", /empty/);
  assertInvalidTarget({ module: "a", export: null }, "export", /a string, got null/);
  assertInvalidTarget({ module: "a", isolate: "thraed" }, "isolate", /one of "thread", "process", got "thraed"/);
  assertInvalidTarget({ module: "a", maxHeap: 64 }, "maxHeap", /at least 16MB, got 64$/);
  assertInvalidTarget({ module: "a", maxHeap: 2 ** 40 + 1 }, "maxHeap", /at most 1TB/);
  assertInvalidTarget({ module: "a", maxRunsPerThread: 0 }, "maxRunsPerThread", /from 1 to 1000000000, got 0/);
  assertInvalidTarget({ module: "a", maxMemory: 0 }, "maxMemory", /to be (a size such as "512MB"|at least 1B), got 0/);
});

test("parses sizes from byte counts and strings with binary units", () => {
  for (const [value, bytes] of [
    [1, 1],
    ["1", 1],
    ["12b", 12],
    ["2KB", 2_048],
    ["2 kib", 2_048],
    [" 1.5MB ", 1_572_864],
    ["1MiB", 1_048_576],
    ["3gb", 3 * 1024 ** 3],
    ["3 GiB", 3 * 1024 ** 3],
    [Number.MAX_SAFE_INTEGER, Number.MAX_SAFE_INTEGER],
  ] as const)
    assert.is(parseSize(value, "x"), bytes);
  const invalid = [0, -1, 0.5, Number.NaN, 2 ** 53, 5n, null, {}, "", "MB", "1PB", "1KiiB", "1e3", "-1", "0MB", "0.1B"];
  for (const value of [...invalid, "9".repeat(20), "9".repeat(400), "1 2", `1${" ".repeat(99)}B`])
    assert.throws(() => parseSize(value, "x"), /Expected x to be (a size such as "512MB"|at least 1B), got/);
});

test("command: accepts an array, or a string with shell", () => {
  assert.equal(parseTarget({ command: ["pg_dump", ""] }), {
    kind: "command",
    command: ["pg_dump", ""],
    cwd: undefined,
    env: {},
    shell: false,
  });
  const env = { B: "2", A: "", a1_: "ü\n" };
  assert.equal(parseTarget({ command: "a | b", shell: true, cwd: "/tmp", env }), {
    kind: "command",
    command: ["a | b"],
    cwd: "/tmp",
    env,
    shell: true,
  });
});

test("command: sorts environment variables and copies its input", () => {
  const env: Record<string, string> = { B: "2", A: "1" };
  const command = ["a"];
  const target = parseTarget({ command, env });
  env.C = "3";
  command.push("b");
  assert.equal(encodeTarget(target), [2, ["a"], null, ["A", "1", "B", "2"], 0]);
});

test("command: errors name the option without echoing secrets", () => {
  for (const command of [null, "a b", [], {}, 5])
    assertInvalidTarget({ command }, "command", /an array of 1 to 1000 strings, got/);
  assertInvalidTarget({ command: new Array(1_001).fill("a") }, "command", /got an array of length 1001/);
  assertInvalidTarget({ command: [" "] }, "command[0]", /to name a program, got an empty string/);
  assertInvalidTarget({ command: ["a", 5] }, "command[1]", /a string, got 5/);
  assertInvalidTarget({ command: ["a", ...new Array(1), "b"] }, "command[1]", /a string, got undefined/);
  assertInvalidTarget({ command: Object.assign(new Array(2), { 0: "a" }) }, "command[1]", /a string, got undefined/);
  assertInvalidTarget({ command: ["a", "b\0"] }, "command[1]", /can't contain NUL/);
  assertInvalidTarget({ command: ["a", "b\udfff"] }, "command[1]", /lone surrogates/);
  assertInvalidTarget(
    { command: ["a", "x".repeat(maxTargetBytes + 1)] },
    "command[1]",
    /at most 131072 characters, got 131073/,
  );
  for (const command of [["a"], "", "  ", null])
    assertInvalidTarget({ command, shell: true }, "command", /a string for the shell, got/);
  assertInvalidTarget({ command: "a\0", shell: true }, "command", /can't contain NUL/);
  assertInvalidTarget({ command: ["a"], shell: 1 }, "shell", /true or false/);
  assertInvalidTarget({ command: ["a"], cwd: "" }, "cwd", /empty/);
  assertInvalidTarget({ command: ["a"], cwd: "\0" }, "cwd", /can't contain NUL/);
  assertInvalidTarget({ command: ["a"], env: new Map() }, "env", /a plain object, got a Map/);
  assertInvalidTarget({ command: ["a"], env: null }, "env", /a plain object, got null/);
  for (const name of ["", "1A", "A-B", "A=B", "ü", "A".repeat(257)])
    assertInvalidTarget({ command: ["a"], env: { [name]: "x" } }, "env", /environment variable name in env/);
  assertInvalidTarget(
    { command: ["a"], env: JSON.parse('{"__proto__": "x"}') },
    "env",
    /variable name in env: "__proto__"/,
  );
  assertInvalidTarget({ command: ["a"], env: { A: 5 } }, "env.A", /a string, got 5/);
  assertInvalidTarget({ command: ["a"], env: { A: undefined } }, "env.A", /a string, got undefined/);
  const secret = "hunter2\0";
  assert.throws(
    () => parseTarget({ command: ["a"], env: { TOKEN: secret } }),
    (error: Error) => !error.message.includes("hunter2"),
  );
  const many = Object.fromEntries(Array.from({ length: 1_001 }, (_, n) => [`V${n}`, ""]));
  assertInvalidTarget({ command: ["a"], env: many }, "env", /at most 1000 variables in env, got 1001/);
});

test("limits a target's total size so that its definition fits in a log entry", () => {
  const part = "x".repeat(1_000);
  parseTarget({ command: new Array(130).fill(part) });
  assertInvalidTarget({ command: new Array(135).fill(part) }, "command", /too large \(limit: 131072 bytes\)/);
  const env = Object.fromEntries(Array.from({ length: 150 }, (_, n) => [`V${n}`, part]));
  assertInvalidTarget({ command: ["a"], env }, "command", /its options are too large/);
  assertInvalidTarget({ http: { url: "http://a", body: new Array(150).fill(part) } }, "http", /limit: 131072 bytes/);
});

test("suggests a correction for a misspelled target option", () => {
  assert.throws(
    () => parseScheduleOptions("t", { every: "1s", comand: ["a"] }, () => undefined),
    (error: unknown) => isKronError(error) && error.hint === "Did you mean command?",
  );
  assert.throws(() => parseScheduleOptions("t", JSON.parse('{"every":"1s","__proto__":{}}'), () => undefined));
});

test.run();
