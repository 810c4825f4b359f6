/** Tests what the journal reports when the disk is full, and how often it retries. */

import { equal, is } from "uvu/assert";
import { writeFailedError } from "../../src/journal/format/errors.ts";
import { KronError } from "../../src/primitives/errors.ts";
import { SimDisk } from "../support/sim-disk.ts";
import { suite } from "../support/suite.ts";
import { commit, directory, entryOf, open, turns } from "./harness.ts";

const test = suite("journal disk full");

test("retries preparing the next segment once per second and reports the failure once", async () => {
  const disk = new SimDisk();
  const opened = open(disk);
  let tries = 0;
  disk.failIf = (call, path) => {
    if (call !== "write" || !path.endsWith(".next")) return undefined;
    tries += 1;
    return "ENOSPC";
  };
  const failures = (): number => opened.notices.filter(({ kind }) => kind === "next-segment-failed").length;
  for (let number = 1; number <= 4; number++) await commit(opened, entryOf(number, 300));
  equal([tries, failures()], [1, 1]);
  opened.clock.advance(1_000);
  await commit(opened, entryOf(6));
  equal([tries, failures()], [2, 1]);
});

test("reports a full disk once, and again only after a write has succeeded", async () => {
  const disk = new SimDisk();
  const opened = open(disk);
  const rejectionCount = (): number => opened.notices.filter(({ kind }) => kind === "write-failed").length;
  const proposeRejected = async (number: number): Promise<void> => {
    opened.clock.advance(100);
    opened.journal.propose(entryOf(number));
    await turns();
  };
  disk.failIf = (call, path) => (call === "write" && path === `${directory}/kron.aof` ? "ENOSPC" : undefined);
  await proposeRejected(1);
  await proposeRejected(2);
  equal([opened.sink.rejectedEntries.length, rejectionCount()], [2, 1]);
  disk.failIf = undefined;
  opened.clock.advance(100);
  await commit(opened, entryOf(3));
  disk.failIf = (call, path) => (call === "write" && path === `${directory}/kron.aof` ? "ENOSPC" : undefined);
  await proposeRejected(4);
  is(rejectionCount(), 2);
});

test("distinguishes a full disk from other write errors and passes a KronError through", () => {
  const codeFor = (code: string): string => writeFailedError("a write", Object.assign(new Error(code), { code })).code;
  equal(["ENOSPC", "EDQUOT", "EIO", "EROFS"].map(codeFor), [
    "KRON_DISK_FULL",
    "KRON_DISK_FULL",
    "KRON_WRITE_FAILED",
    "KRON_WRITE_FAILED",
  ]);
  const lost = new KronError("KRON_DIR_LOST", "gone");
  is(writeFailedError("a write", lost), lost);
});

test.run();
