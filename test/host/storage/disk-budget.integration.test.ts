import assert from "node:assert/strict";
import { randomBytes } from "node:crypto";
import { statfsSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { quiet } from "../../../scripts/harness/quiet.ts";
import { Kron } from "../../support/shipped.ts";
import { mountDisk } from "../../support/small-disk.ts";
import { suite } from "../../support/suite.ts";

const test = suite("disk budget", 120_000);
const disk = mountDisk(256) ?? "";
test.skipRest(disk === "" ? "mounting a small disk requires root" : undefined);

test("with default options, runs more jobs than fit in the space that other programs leave", async () => {
  const { bavail, bsize } = statfsSync(disk);
  writeFileSync(join(disk, "other"), Buffer.alloc(bavail * bsize - 48 * 2 ** 20));

  const notices: unknown[] = [];
  const logger = { ...quiet, warn: (fields: object) => void notices.push(fields) };
  const jobs = Array.from({ length: 5 }, () => ({ task: "upload", payload: randomBytes(200_000) }));
  for (let start = 0; start < 2; start++) {
    const kron = new Kron({ dataDir: join(disk, "app", "data"), logger });
    kron.task("upload", () => undefined);
    await kron.start();
    try {
      for (let batch = 0; batch < 30; batch++) {
        for (const job of await kron.enqueueMany(jobs)) await job.finished();
        assert.deepEqual(notices, []);
      }
    } finally {
      await kron.shutdown();
    }
  }
});

test.run();
