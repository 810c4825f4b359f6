import { execFile } from "node:child_process";
import { promisify } from "node:util";
import { setFlagsFromString } from "node:v8";
import { runInNewContext } from "node:vm";
import { ok } from "uvu/assert";
import { until } from "../../scripts/harness/deadline.ts";
import { repositoryPath } from "../../scripts/harness/repository-path.ts";
import { scratchDirectory } from "../bin/command-line.ts";
import { ServiceRig } from "../support/service-rig.ts";
import { suite } from "../support/suite.ts";

const test = suite("a small heap", 180_000);

test("jobs whose tasks and options all differ are refused before the heap runs out, and can be loaded again", async () => {
  const app = repositoryPath("dist/test/capacity/small-heap-app.js");
  const dataDir = scratchDirectory();

  for (const step of ["fill", "load"])
    await promisify(execFile)(process.execPath, ["--max-old-space-size=64", app, dataDir, step]);
});

test("a health scan doesn't hold a copy of every definition", async () => {
  const service = new ServiceRig();
  const { taskDefaults } = service.rig.engine;
  taskDefaults.set("remind", { retry: { maxAttempts: 4 } });

  const jobCount = 8_000;
  // They have to be due, or the scan doesn't read their options.
  const jobs = Array.from({ length: jobCount }, (_, n) => ({ task: "remind", expireAfter: 3_600_000 + n }));
  while (jobs.length > 0) await service.call("job.enqueue", { jobs: jobs.splice(0, 1_000) });

  // By the halfway point, every cache is full.
  const samples: number[] = [];
  const lookUp = taskDefaults.of.bind(taskDefaults);
  taskDefaults.of = (itemIndex) => {
    if ((itemIndex + 1) % (jobCount / 2) === 0) samples.push(liveHeapBytes());
    return lookUp(itemIndex);
  };
  await service.call("health", {});
  await until(() => samples.length > 1, "the scan has reached the last job");

  const bytesPerJob = (Number(samples.at(-1)) - Number(samples[0])) / (jobCount / 2);
  ok(bytesPerJob < 150, `the scan holds ${bytesPerJob} bytes per job`);
});

function liveHeapBytes(): number {
  setFlagsFromString("--expose-gc");
  runInNewContext("gc()");
  return process.memoryUsage().heapUsed;
}

test.run();
