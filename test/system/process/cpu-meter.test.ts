import * as assert from "uvu/assert";
import { CpuMeter } from "../../../src/system/process/cpu-meter.ts";
import { suite } from "../../support/suite.ts";

const test = suite("CPU meter");

test.skipRest(process.platform === "win32" ? "Windows has no ps" : undefined);

test("divides a process's CPU time by the time between two calls", async () => {
  let nowMs = 0;
  const meter = new CpuMeter({ monotonicMs: () => nowMs });
  const before = process.cpuUsage();
  const usedMs = (since = before): number => Object.values(process.cpuUsage(since)).reduce((a, b) => a + b) / 1_000;
  assert.is((await meter.measure([process.pid])).size, 0);

  const measured = process.cpuUsage();
  while (usedMs(measured) < 100);
  nowMs += 1_000;
  const percent = (await meter.measure([process.pid])).get(process.pid) ?? 0;
  assert.ok(percent >= 7 && percent <= usedMs() / 10 + 3, `${percent}%`);
});

test.run();
