import { execFile } from "node:child_process";
import * as assert from "uvu/assert";
import { Worker } from "../../src/client.ts";
import { Kron } from "../../src/index.ts";
import { clientPath, libraryPath } from "../support/library-path.ts";
import { codeOf, freshDirectory } from "../support/runtimes.ts";
import { suite } from "../support/suite.ts";

const test = suite("logger");
const loggerUrl = new URL("../../src/system/logger.js", import.meta.url).href;

/** Runs `code` in a child process with `createDefaultLogger` imported, and returns its stderr. */
function stderrOf(code: string, level?: string): Promise<string> {
  const script = `import { createDefaultLogger } from ${JSON.stringify(loggerUrl)};\n${code}`;
  const env = { ...process.env, KRON_LOG_LEVEL: level };
  return new Promise((resolve, reject) => {
    execFile(process.execPath, ["--input-type=module", "-e", script], { env }, (error, _, stderr) =>
      error === null ? resolve(stderr) : reject(error),
    );
  });
}

async function linesOf(code: string, level?: string): Promise<Record<string, unknown>[]> {
  const output = await stderrOf(code, level);
  return output
    .split("\n")
    .filter((line) => line !== "")
    .map((line) => JSON.parse(line) as Record<string, unknown>);
}

test("createDefaultLogger() writes JSON lines to stderr at warn level and above", async () => {
  const lines = await linesOf(`
    const logger = createDefaultLogger();
    logger.info({}, "filtered out");
    logger.warn({ timer: "a" }, "early");
    const cause = Object.assign(new Error("worse"), { code: "ENOENT" });
    logger.error({ error: new TypeError("bad", { cause }), index: 2n ** 60n }, "late");`);
  assert.equal(
    lines.map(({ level, name, msg }) => ({ level, name, msg })),
    [
      { level: 40, name: "kron", msg: "early" },
      { level: 50, name: "kron", msg: "late" },
    ],
  );
  assert.is(lines[0]?.timer, "a");
  assert.ok(Number(lines[0]?.time) <= Number(lines[1]?.time));
  const { stack, cause, ...error } = Object(lines[1]?.error) as Record<string, unknown>;
  assert.equal(error, { type: "TypeError", message: "bad" });
  assert.match(String(stack), /^TypeError: bad\n {4}at /);
  assert.is((cause as { readonly code: string }).code, "ENOENT");
  assert.is(lines[1]?.index, "1152921504606846976");
});

test("createDefaultLogger() writes an AggregateError's errors, and stops at a cycle", async () => {
  const [line] = await linesOf(`
    const err = new AggregateError([new Error("refused")], "all failed");
    err.errors[0].cause = err;
    createDefaultLogger().warn({ err }, "late");`);
  const [inner] = Object(line?.err).errors;
  assert.equal([inner.message, inner.cause], ["refused", "all failed"]);
});

test("createDefaultLogger() writes both errors of a failed `using`", async () => {
  const [line] = await linesOf(`
    const err = new SuppressedError(new Error("unlock failed"), new Error("card declined"));
    createDefaultLogger().warn({ err }, "late");`);
  const { suppressed, error } = Object(line?.err);
  assert.equal([suppressed?.message, error?.message], ["card declined", "unlock failed"]);
});

test("createDefaultLogger() falls back to a string for fields that JSON can't represent", async () => {
  const [line] = await linesOf(`const a = { b: 1 }; a.a = a; createDefaultLogger().warn(a, "circular");`);
  assert.equal([line?.msg, line?.fields], ["circular", "<ref *1> { b: 1, a: [Circular *1] }"]);
});

test("createDefaultLogger() strips internal frames from an attempt's error", async () => {
  const error = "Error: no\n    at charge (/srv/app.js:1:2)\n    at run (node:async_hooks:206:9)";
  const [line] = await linesOf(`createDefaultLogger().warn({ error: ${JSON.stringify(error)} }, "failed");`);
  assert.is(line?.error, "Error: no\n    at charge (/srv/app.js:1:2)");
});

test("createDefaultLogger() loses no lines when a pipe is full", async () => {
  const lines = await linesOf(`
    process.stderr; // Accessing it makes the pipe non-blocking.
    for (let n = 0; n < 500; n++) createDefaultLogger().warn({ text: "x".repeat(1_000) }, "line");
    process.exit(0);`);
  assert.is(lines.length, 500);
});

test("createDefaultLogger() doesn't throw when stderr is closed", async () => {
  const output = await stderrOf(`
    const { closeSync } = await import("node:fs");
    closeSync(2);
    createDefaultLogger().warn({}, "unheard");`);
  assert.is(output, "");
});

test("createDefaultLogger() writes plain text with a priority on each line under systemd", async () => {
  const output = await stderrOf(`
    const { fstatSync } = await import("node:fs");
    const { dev, ino } = fstatSync(2);
    const logger = createDefaultLogger({ JOURNAL_STREAM: dev + ":" + ino, KRON_LOG_LEVEL: "info" });
    logger.info({}, "started");
    logger.warn({ timerId: "a", error: "Error: boom\\n    at f (/srv/a.js:1:2)" }, "a: failed");
    logger.error({}, "over");
    createDefaultLogger({ JOURNAL_STREAM: "1:2" }).error({}, "elsewhere");
    process.exit(0);`);
  const lines = output.split("\n");
  assert.equal(lines.slice(0, 4), [
    ...["<6>kron: started", "<4>a: failed: Error: boom (a.js:1)", "<4>    at f (/srv/a.js:1:2)", "<3>kron: over"],
  ]);
  assert.match(lines[4] ?? "", /^\{.*"msg":"elsewhere"\}$/);
});

test("createDefaultLogger() honors KRON_LOG_FORMAT", async () => {
  const output = await stderrOf(`
    const log = (KRON_LOG_FORMAT) => createDefaultLogger({ KRON_LOG_FORMAT }).warn({}, "hello");
    for (const format of ["text", "Journal", "json", "xml"]) log(format);`);
  const [plain, journal, json, warning, fallback] = output.split("\n");
  assert.equal([plain, journal], ["kron: hello", "<4>kron: hello"]);
  for (const line of [json, fallback]) assert.is((JSON.parse(line ?? "") as { msg: string }).msg, "hello");
  assert.match(warning ?? "", /Unknown KRON_LOG_FORMAT \\"xml\\"/);
});

test("createDefaultLogger() loses no lines when the process exits immediately", async () => {
  const lines = await linesOf(`createDefaultLogger().warn({}, "last words"); process.exit(0);`);
  assert.equal(
    lines.map(({ msg }) => msg),
    ["last words"],
  );
});

test("createDefaultLogger() honors KRON_LOG_LEVEL", async () => {
  const code = `const logger = createDefaultLogger(); logger.debug({}, "d"); logger.error({}, "e");`;
  assert.is((await linesOf(code, "DEBUG")).length, 2);
  assert.is((await linesOf(code, "silent")).length, 0);
  const [first, second] = await linesOf(code, "lound");
  assert.match(String(first?.msg), /^Unknown KRON_LOG_LEVEL "lound"; using "warn"$/);
  assert.is(second?.msg, "e");
});

test("logger: false disables logging in both Kron and Worker", async () => {
  const codeWith = (logger: string): string => `
    const { Kron } = await import(${JSON.stringify(libraryPath)});
    const { Worker } = await import(${JSON.stringify(clientPath)});
    // The worker warns that it has fewer slots than its queue allows.
    const worker = new Worker("http://127.0.0.1:1", { token: "token", concurrency: 1, logger: ${logger} });
    worker.task("thumbnail", { concurrency: 2 }, () => undefined);
    await Promise.allSettled([worker.run(), worker.shutdown()]);
    const kron = new Kron({ dataDir: ${JSON.stringify(freshDirectory())}, snapshot: "file", logger: ${logger} });
    await kron.start();
    await kron.schedule("fails", { after: 0, retry: false }, () => { throw new Error("Gateway down"); });
    await kron.jobs.finished("fails");
    await kron.shutdown();`;
  assert.match(await stderrOf(codeWith("undefined")), /"total":2.*Gateway down/s);
  assert.is(await stderrOf(codeWith("false"), "debug"), "");
});

test("Kron and Worker both reject an invalid logger", async () => {
  for (const logger of [true, null, { warn: console.warn }] as never[]) {
    assert.is(await codeOf(() => new Kron({ logger })), "KRON_OPTION_INVALID");
    assert.is(await codeOf(() => new Worker("http://127.0.0.1:1", { token: "token", logger })), "KRON_OPTION_INVALID");
  }
});

test.run();
