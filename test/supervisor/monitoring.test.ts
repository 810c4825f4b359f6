/** How the supervisor monitors an app's output and memory, and how the app reconnects to it. */

import fs from "node:fs";
import { syncBuiltinESMExports } from "node:module";
import { PassThrough, Writable } from "node:stream";
import * as assert from "uvu/assert";
import { quiet } from "../../scripts/harness/quiet.ts";
import { Reconnector, type ReconnectorOptions } from "../../src/app/runtimes/reconnector.ts";
import { AppOutput, type AppOutputOptions, colorVariables } from "../../src/supervisor/app-output.ts";
import { cooldownMs, MemoryGuard, minChecksOverLimit, residentBytes } from "../../src/supervisor/memory-guard.ts";
import { supervisionVariable, takeSupervision } from "../../src/supervisor/supervision.ts";
import { VirtualClock } from "../../src/testing.ts";
import { suite } from "../support/suite.ts";

const test = suite("app monitoring");

test("consumes the supervision variable, and ignores invalid values", () => {
  const supervision = { dataDir: "/data", instance: 2, key: "k" };
  const environment: NodeJS.ProcessEnv = { [supervisionVariable]: JSON.stringify(supervision), OTHER: "1" };
  assert.equal(takeSupervision(environment), supervision);
  assert.equal(environment, { OTHER: "1" });
  assert.is(takeSupervision(environment), undefined);
  for (const text of ["", "x", "[]", "null", '{"dataDir":1}', '{"dataDir":"/d","instance":"0","key":"k"}']) {
    assert.is(takeSupervision({ [supervisionVariable]: text }), undefined, text);
  }
  for (const name of Object.keys(supervision))
    assert.is(takeSupervision({ [supervisionVariable]: JSON.stringify({ ...supervision, [name]: null }) }), undefined);
});

test("prints whole lines with an instance prefix, and logs the raw bytes", async () => {
  const rig = new OutputRig();
  const [out, error] = [rig.stream(0, "stdout"), rig.stream(3, "stderr")];
  out.write("one\ntw");
  await flush();
  error.write("\u001b[31mbad\n");
  await flush();
  out.write("o\n\nrest");
  await flush();
  out.end();
  await flush();
  assert.equal(rig.printed, "app-0 | one\napp-3 ! \u001b[31mbad\napp-0 | two\napp-0 | \napp-0 | rest\n");
  assert.is(rig.logged, "one\ntw\u001b[31mbad\no\n\nrest");
});

test("puts a line's priority before the prefix under journald", async () => {
  const rig = new OutputRig({ isJournal: true });
  rig.stream(0, "stderr").write("<4>bad\nplain <4>\n");
  await flush();
  assert.is(rig.printed, "<4>app-0 ! bad\napp-0 ! plain <4>\n");
});

test("flushes an overlong line early, and colors the prefix if color is enabled", async () => {
  const rig = new OutputRig({ useColor: true });
  rig.stream(1, "stdout").write("x".repeat(70_000));
  await flush();
  assert.match(rig.printed, "mapp-1 | \u001b[0mxxx");
});

test("strips terminal colors from the log file", async () => {
  const rig = new OutputRig({ useColor: true });
  const out = rig.stream(0, "stdout");
  out.write("\u001b[1;3");
  await flush();
  out.write("2mgrün\u001b[0m\n");
  await flush();
  assert.match(rig.printed, "\u001b[1;32mgrün");
  assert.is(rig.logged, "grün\n");
});

test("close() waits for remaining output, but not for a stream that stays open", async () => {
  const rig = new OutputRig();
  const [late, open] = [rig.stream(0, "stdout"), rig.stream(1, "stdout")];
  open.write("unfinished");
  const closed = rig.output.close();
  await flush();
  late.end("last\n");
  await flush();
  await rig.clock.advance("2s");
  await closed;
  assert.is(rig.printed, "app-0 | last\napp-1 | unfinished\n");
});

test("forces color in the app, except in production or if the user has already chosen", () => {
  assert.equal(colorVariables("256", { NODE_ENV: "development" }), { FORCE_COLOR: "2" });
  assert.equal(colorVariables("none", {}), {});
  for (const environment of [{ NODE_ENV: "production" }, { FORCE_COLOR: "0" }, { NO_COLOR: "1" }])
    assert.equal(colorVariables("true", environment), {});
});

test("reports high memory after several consecutive samples, then stays quiet for a while", () => {
  const guard = new MemoryGuard(100);
  const sample = (bytes: readonly number[], nowMs: number, pid = 1): boolean[] =>
    bytes.map((size) => guard.shouldReload(pid, size, nowMs));
  assert.equal(sample([101, 101, 100, 101, 101, 101], 0), [false, false, false, false, false, true]);
  assert.equal(sample([200, 200, 200, 200], cooldownMs - 1), [false, false, false, false]);
  assert.equal(sample([200], cooldownMs), [true]);
  assert.equal(sample([200, 200], 3 * cooldownMs), [false, false]);
  assert.equal(
    sample(Array(minChecksOverLimit).fill(200), 3 * cooldownMs, 2),
    [false, false, true],
    "a new process starts a new count",
  );
});

test("returns a process's resident memory, or undefined if it has exited", async () => {
  const bytes = (await residentBytes(process.pid)) ?? 0;
  assert.ok(bytes > 10 * 1024 ** 2 && bytes < 4 * 1024 ** 3, String(bytes));
  assert.is(await residentBytes(2 ** 22 + 1), undefined);
});

test("residentBytes() doesn't assume 4 KiB memory pages", async () => {
  const { readFileSync } = fs;
  // 512 MiB, as a kernel with 16 KiB pages reports it.
  const files: Record<string, string> = {
    "/proc/1/statm": "65536 32768 0",
    "/proc/1/status": "Name:\tnode\nVmRSS:\t  524288 kB\n",
  };
  Object.assign(fs, { readFileSync: (path: string) => files[path] });
  syncBuiltinESMExports();
  try {
    assert.is(await residentBytes(1), 512 * 1024 ** 2);
  } finally {
    Object.assign(fs, { readFileSync });
    syncBuiltinESMExports();
  }
});

test("reconnects with growing delays until it succeeds", async () => {
  const rig = new ReconnectingRig({ isSupervised: false });
  await rig.clock.advance("1s");
  assert.equal(rig.triedAtMs, [100, 200, 300, 400, 500, 625, 782, 978]);
  await rig.clock.advance("1m");
  assert.is((rig.triedAtMs.at(-1) ?? 0) - (rig.triedAtMs.at(-2) ?? 0), 5_000);
  rig.canConnect = true;
  await rig.clock.advance("5s");
  const count = rig.triedAtMs.length;
  await rig.clock.advance("1h");
  assert.equal([rig.triedAtMs.length, rig.exitCount], [count, 0]);
});

test("an urgent reconnect speeds up only the first try", async () => {
  const rig = new ReconnectingRig({ isSupervised: false, isUrgent: true });
  await rig.clock.advance("300ms");
  assert.equal(rig.triedAtMs, [5, 105, 205]);
});

test("stops a supervised app whose supervisor doesn't come back", async () => {
  const rig = new ReconnectingRig({ isSupervised: true });
  await rig.clock.advance("3999ms");
  assert.is(rig.exitCount, 0);
  await rig.clock.advance("1ms");
  assert.is(rig.exitCount, 1);
  const reconnected = new ReconnectingRig({ isSupervised: true });
  reconnected.canConnect = true;
  await reconnected.clock.advance("1m");
  assert.equal([reconnected.triedAtMs.length, reconnected.exitCount], [1, 0]);
});

test("an unfinished line doesn't run into the next process's recent output", async () => {
  const rig = new OutputRig();
  for (const text of ["cut", "next\n"]) {
    rig.stream(0, "stdout").end(text);
    await flush();
  }
  assert.equal(rig.output.recentLines(0), ["cut", "next"]);
});

test.run();

class OutputRig {
  readonly clock = new VirtualClock();
  readonly output: AppOutput;
  printed = "";
  logged = "";

  constructor(options: Partial<AppOutputOptions> = {}) {
    const sink = new Writable({
      write: (chunk: Buffer, _encoding, done) => {
        this.printed += chunk.toString();
        done();
      },
    });
    const writeToLog = (bytes: Uint8Array): void => {
      this.logged += Buffer.from(bytes).toString();
    };
    this.output = new AppOutput({
      stdout: sink,
      stderr: sink,
      clock: this.clock,
      writeToLog,
      useColor: false,
      ...options,
    });
  }

  stream(instance: number, name: "stdout" | "stderr"): PassThrough {
    const stream = new PassThrough();
    this.output.consume(instance, name, stream);
    return stream;
  }
}

class ReconnectingRig {
  readonly clock = new VirtualClock();
  readonly triedAtMs: number[] = [];
  canConnect = false;
  exitCount = 0;

  constructor(options: Pick<ReconnectorOptions, "isSupervised" | "isUrgent">) {
    new Reconnector({
      ...options,
      clock: this.clock,
      logger: quiet,
      keepAlive: true,
      connect: async () => {
        this.triedAtMs.push(this.clock.monotonicMs());
        if (!this.canConnect) throw new Error("connection refused");
      },
      exit: () => {
        this.exitCount += 1;
      },
    });
  }
}

/** Yields long enough for the streams to flush. */
async function flush(): Promise<void> {
  for (let count = 0; count < 3; count++) await new Promise((resolve) => setImmediate(resolve));
}
