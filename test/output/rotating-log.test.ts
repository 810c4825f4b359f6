import { existsSync, mkdirSync, readFileSync, renameSync, rmSync, statSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import * as assert from "uvu/assert";
import { RotatingLog } from "../../src/output/rotating-log.ts";
import { TestClock } from "../journal/harness.ts";
import { suite } from "../support/suite.ts";
import { createLogDirectory } from "./log-directory.ts";

const test = suite("logs/rotating-log");
const { path: directory, dispose } = createLogDirectory();
const clock = new TestClock();
let logCount = 0;

test.after(dispose);

function createLog(options: { maxRotatedFiles?: number; path?: string } = {}) {
  logCount += 1;
  const path = options.path ?? join(directory, `d${logCount}`, "app.log");
  const errors: string[] = [];
  const onError = ({ message }: Error): void => void errors.push(message);
  const log = new RotatingLog({ path, maxBytes: 10, maxRotatedFiles: options.maxRotatedFiles ?? 2, clock, onError });
  return { log, path, errors, read: (suffix = "") => readFileSync(path + suffix, "utf8") };
}

test("rotates when the current file is full and deletes the oldest", () => {
  const { log, path, read } = createLog();
  for (const line of ["one\n", "two\n", "three\n", "four\n", "five\n", "six\n"]) log.write(line);
  log.close();
  assert.equal([read(), read(".1"), read(".2")], ["six\n", "four\nfive\n", "three\n"]);
  assert.is(existsSync(`${path}.3`), false);
  assert.is(statSync(path).mode & 0o777, 0o600);
});

test("never splits a line, and gives an oversized line its own file", () => {
  const { log, read } = createLog();
  log.write("short\n");
  log.write("much longer than the limit\n");
  log.write("next\n");
  log.close();
  assert.equal([read(), read(".1"), read(".2")], ["next\n", "much longer than the limit\n", "short\n"]);
});

test("counts existing content toward the size limit", () => {
  const { log, path, read } = createLog();
  log.write("1234567\n");
  log.close();
  const reopened = new RotatingLog({ path, maxBytes: 10, maxRotatedFiles: 2, clock });
  reopened.write("abc\n");
  reopened.close();
  assert.equal([read(), read(".1")], ["abc\n", "1234567\n"]);
});

test("truncates the file when no rotated files are retained", () => {
  const { log, path, read } = createLog({ maxRotatedFiles: 0 });
  log.write("1234567\n");
  log.write(Buffer.from("abc\n"));
  log.close();
  assert.is(read(), "abc\n");
  assert.is(existsSync(`${path}.1`), false);
});

test("creates a new file after the current one is moved or deleted", () => {
  const { log, path, read } = createLog();
  log.write("one\n");
  renameSync(path, `${path}.moved`);
  log.write("two\n");
  clock.advance(250);
  assert.is(read(), "two\n");
  rmSync(path);
  log.write("three\n");
  log.close();
  log.write("after close()\n");
  assert.equal([read(), read(".moved")], ["three\n", "one\n"]);
});

test("doesn't recreate a deleted data directory", () => {
  const dataDir = join(directory, "deleted");
  mkdirSync(dataDir);
  const { log, errors } = createLog({ path: join(dataDir, "logs", "app.log") });
  log.write("one\n");
  rmSync(dataDir, { recursive: true });
  for (const line of ["two\n", "three\n", "too much\n"]) log.write(line);
  clock.advance(1_000);
  assert.equal([existsSync(dataDir), errors.length], [false, 1]);
  log.close();
});

test("reports an error when it can't create the log directory", () => {
  const blocked = join(directory, "blocked");
  writeFileSync(blocked, "");
  const { log, errors } = createLog({ path: join(blocked, "app.log") });
  log.write("a\n");
  log.close();
  assert.is(errors.length, 1);
});

test.skipRest(existsSync("/dev/full") ? undefined : "this system has no /dev/full");

test("drops output on a full disk and reports the error once", () => {
  const { log, errors } = createLog({ path: "/dev/full" });
  log.write("a\n");
  log.write("b\n");
  log.close();
  assert.is(errors.length, 1);
  assert.match(errors[0] ?? "", /ENOSPC/);
});

test.run();
