import { readFileSync, statSync } from "node:fs";
import { join } from "node:path";
import * as assert from "uvu/assert";
import { suite } from "../../support/suite.ts";
import { formatResult, ModuleFiles, startAttempt } from "../module-rig.ts";

const test = suite("module output");
const files = new ModuleFiles();

test.afterEach(async () => {
  await files.closePools();
  files.logged.length = 0;
});
test.after(() => files.remove());

test("writes an attempt's output to its run's log file in order, under an attempt header", async () => {
  files.write(
    "prints.mjs",
    `export default async () => {
       console.log("out %d", 1);
       console.error("err");
       process.stdout.write(Buffer.from([0xe2, 0x82]));
       process.stdout.write(new Uint8Array([0xac, 0x0a]));
       process.stdout.write("6c61737420", "hex");
       await new Promise((resolve) => process.stdout.write("words\\n", resolve));
     };`,
  );
  const { outcome, runId } = startAttempt(files.pool(), files.spec("prints.mjs"));
  assert.is(formatResult(await outcome), "succeeded null");
  assert.is(files.outputOf(runId), "out 1\nerr\n€\nlast words\n");
  assert.match(readFileSync(join(files.directory, "logs", `${runId}.log`), "utf8"), '"attempt":1');
});

test("attempts that share a thread each write to their own log file", async () => {
  files.write("name.mjs", "export default ({ runId }) => { console.log(runId); };");
  const pool = files.pool();
  const started = Array.from({ length: 200 }, () => startAttempt(pool, files.spec("name.mjs")));
  await Promise.all(started.map(({ outcome }) => outcome));
  for (const { runId } of started) assert.is(files.outputOf(runId), `${runId}\n`);
});

test("truncates output at the file's size limit without stopping the attempt", async () => {
  files.write(
    "floods.mjs",
    "export default () => { for (let n = 0; n < 5_000; n++) console.log('x'.repeat(1_000)); return 'done'; };",
  );
  const { outcome, runId } = startAttempt(files.pool(), files.spec("floods.mjs"));
  assert.is(formatResult(await outcome), 'succeeded "done"');
  const { size } = statSync(join(files.directory, "logs", `${runId}.log`));
  assert.ok(size >= 100_000 && size < 101_000, String(size));
});

test("output after the handler returns goes to the logger, tagged with the run ID", async () => {
  files.write("after.mjs", "export default () => { setTimeout(() => console.log('afterwards'), 5); return 1; };");
  const { outcome, runId } = startAttempt(files.pool(), files.spec("after.mjs"));
  await outcome;
  await files.waitForLog("afterwards");
  const logged = files.logged.find((entry) => JSON.stringify(entry).includes("afterwards"));
  assert.equal(logged, ["log", "info", "Module output from outside an attempt", { runId, output: "afterwards\n" }]);
  assert.is(files.outputOf(runId), "");
});

test("output during loading goes to the logger", async () => {
  files.write("loud.mjs", "console.log('loading'); export default () => 1;");
  await startAttempt(files.pool(), files.spec("loud.mjs")).outcome;
  await files.waitForLog("loading");
});

test("drops and counts log lines that arrive faster than they're read", async () => {
  files.write(
    "lines.mjs",
    "export default ({ log }) => { for (let n = 0; n < 60_000; n++) log.info('line'); return 'done'; };",
  );
  const pool = files.pool();
  const flood = startAttempt(pool, files.spec("lines.mjs"));
  // Block the event loop so that the thread's buffer fills up.
  const deadlineMs = performance.now() + 1_500;
  await new Promise((resolve) => setTimeout(resolve, 200));
  while (performance.now() < deadlineMs);
  assert.is(formatResult(await flood.outcome), 'succeeded "done"');
  await startAttempt(pool, files.spec("lines.mjs")).outcome;
  assert.ok(files.logged.filter(([kind]) => kind === "line").length < 120_000);
  assert.match(JSON.stringify(files.logged), "lines of output that arrived too fast");
});

test("log fields that can't be cloned are sent as text", async () => {
  files.write(
    "fields.mjs",
    `export default ({ log }) => {
       log.info("function", { call: () => 1 });
       log.info("error", { error: new TypeError("inner") });
       log.info("trap", new Proxy({}, { ownKeys() { throw new Error("no"); }, get() { throw new Error("no"); } }));
     };`,
  );
  await startAttempt(files.pool(), files.spec("fields.mjs")).outcome;
  const fields = files.logged.filter(([kind]) => kind === "line").map((logged) => logged[4] as Record<string, unknown>);
  assert.match(String(fields[0]?.text), "call: [Function: call]");
  assert.match(String(fields[1]?.error), "TypeError: inner");
  assert.is(fields.length, 3);
});

test("an unwritable log file is reported and doesn't fail the attempt", async () => {
  files.write("prints-2.mjs", "export default () => { console.log('lost'); return 'done'; };");
  files.write("a-file", "");
  const pool = files.pool({ outputOf: () => ({ path: join(files.directory, "a-file", "x.log"), maxBytes: 1_000 }) });
  assert.is(formatResult(await startAttempt(pool, files.spec("prints-2.mjs")).outcome), 'succeeded "done"');
  await files.waitForLog("Failed to write the run's output");
});

test("without a file, output goes to the logger", async () => {
  files.write("prints-3.mjs", "export default () => { console.log('to the logger'); };");
  await startAttempt(files.pool({ outputOf: () => undefined }), files.spec("prints-3.mjs")).outcome;
  await files.waitForLog("to the logger");
});

test.run();
