import { tmpdir } from "node:os";
import { is, ok } from "uvu/assert";
import { diskSpace } from "../../src/system/disk-space.ts";
import { suite } from "../support/suite.ts";

const test = suite("disk space");

test("diskSpace() measures a real disk and returns undefined otherwise", () => {
  const { freeBytes = -1, totalBytes = 0 } = diskSpace(tmpdir()) ?? {};
  ok(freeBytes >= 0 && totalBytes >= freeBytes && totalBytes > 0, `${freeBytes} of ${totalBytes}`);
  // A virtual file system has no blocks.
  is(diskSpace("/sys"), undefined);
  is(diskSpace("/missing/directory"), undefined);
});

test.run();
