import { existsSync, readFileSync, rmSync, statSync } from "node:fs";
import { join } from "node:path";
import * as assert from "uvu/assert";
import { type AppendFiles, appendFiles, RunLogWriter } from "../../src/output/run-log-writer.ts";
import { suite } from "../support/suite.ts";
import { createLogDirectory } from "./log-directory.ts";

const test = suite("logs/run-log-writer");
const { path: directory, dispose } = createLogDirectory();
let files = 0;

test.after(dispose);

function freshPath(): string {
  files += 1;
  return join(directory, `dir${files}`, "run_1.log");
}

function createWriter(path: string, maxBytes = 1_000, options: { attempt?: number; files?: AppendFiles } = {}) {
  const errors: string[] = [];
  const log = new RunLogWriter(
    { path, maxBytes },
    { attempt: 1, startedAtMs: 5, onError: ({ message }) => errors.push(message), ...options },
  );
  return { log, errors, write: (text: string) => log.write(Buffer.from(text)) };
}

/** Returns a file system whose appends fail after a set number of bytes while `state.fault` is set. */
function faultyFiles() {
  const state = { fault: undefined as string | undefined, room: 0 };
  const faulty: AppendFiles = {
    ...appendFiles,
    append(file, from) {
      if (state.fault === undefined) return appendFiles.append(file, from);
      if (state.room === 0) throw Object.assign(new Error(state.fault), { code: state.fault });
      const written = appendFiles.append(file, from.subarray(0, state.room));
      state.room -= written;
      return written;
    },
  };
  return { state, files: faulty };
}

const header = '\u001e{"attempt":1,"at":5}\n';

test("creates no file for an attempt without output", () => {
  const path = freshPath();
  const { log } = createWriter(path);
  log.write(new Uint8Array(0));
  log.close();
  assert.is(existsSync(join(path, "..")), false);
});

test('creates the parent directories for a timer named "logs"', () => {
  const path = join(directory, "logs", "runs", "logs", "run_1.log");
  const { log, errors, write } = createWriter(path);
  write("a");
  log.close();
  assert.equal(errors, []);
  assert.is(readFileSync(path, "utf8"), `${header}a`);
});

test("creates a private directory and file with a header on the first write", () => {
  const path = freshPath();
  const { log, write } = createWriter(path);
  write("a");
  write("b\n");
  log.close();
  write("after close()");
  assert.is(readFileSync(path, "latin1"), `${header}ab\n`);
  assert.is(statSync(path).mode & 0o777, 0o600);
  assert.is(statSync(join(path, "..")).mode & 0o777, 0o700);
});

test("write() doesn't buffer", () => {
  const path = freshPath();
  const { log, write } = createWriter(path);
  write("x");
  assert.is(readFileSync(path, "latin1"), `${header}x`);
  log.close();
});

test("starts a later attempt on a new line", () => {
  const path = freshPath();
  const first = createWriter(path);
  first.write("no newline");
  first.log.close();
  const second = createWriter(path, 1_000, { attempt: 2 });
  second.write("more");
  second.log.close();
  assert.is(readFileSync(path, "latin1"), `${header}no newline\n\u001e{"attempt":2,"at":5}\nmore`);
});

test("truncates output at the limit and writes one marker, even across attempts", () => {
  const path = freshPath();
  const remainingBytes = 100 - header.length;
  const { log, write } = createWriter(path, 100);
  write("x".repeat(remainingBytes - 1));
  write("yz");
  write("more");
  log.close();
  const expected = `${header}${"x".repeat(remainingBytes - 1)}y\n\u001e{"truncated":100}\n`;
  assert.is(readFileSync(path, "latin1"), expected);
  const second = createWriter(path, 100, { attempt: 2 });
  second.write("nothing");
  second.log.close();
  assert.is(readFileSync(path, "latin1"), expected);
});

test("doesn't truncate output that fits exactly", () => {
  const path = freshPath();
  const { log, write } = createWriter(path, 100);
  write("x".repeat(100 - header.length));
  log.close();
  assert.is(statSync(path).size, 100);
});

test("marks the truncation when an earlier attempt filled the file exactly", () => {
  const path = freshPath();
  const output = "x".repeat(100 - header.length);
  for (const attempt of [1, 2, 3]) {
    const { log, write } = createWriter(path, 100, { attempt });
    write(output);
    log.close();
  }
  const markers = '\u001e{"attempt":2,"at":5}\n\u001e{"truncated":100}\n';
  assert.is(readFileSync(path, "latin1"), `${header}${output}\n${markers}`);
});

test("shares the limit between two writers of the same file", () => {
  const path = freshPath();
  const [first, second] = [createWriter(path, 200), createWriter(path, 200, { attempt: 2 })];
  first.write("1".repeat(60));
  second.write("2".repeat(60));
  first.write("3".repeat(400));
  second.write("4".repeat(400));
  first.log.close();
  second.log.close();
  const text = readFileSync(path, "latin1");
  assert.ok(text.length < 200 + 64, `${text.length} bytes`);
  assert.ok(text.includes("1".repeat(60)) && text.includes("2".repeat(60)));
});

test("drops output on a full disk, reports it once, and marks the gap when space frees up", () => {
  const path = freshPath();
  const faulty = faultyFiles();
  const { log, write, errors } = createWriter(path, 1_000, { files: faulty.files });
  write("before\n");
  Object.assign(faulty.state, { fault: "ENOSPC", room: 3 });
  write("lost bytes\n");
  write("all of it\n");
  faulty.state.fault = undefined;
  write("after\n");
  log.close();
  assert.is(readFileSync(path, "latin1"), `${header}before\nlos\n\u001e{"lost":18}\nafter\n`);
  assert.equal(errors, ["ENOSPC"]);
});

test("writes the header later if the disk starts out full", () => {
  const path = freshPath();
  const faulty = faultyFiles();
  const { log, write } = createWriter(path, 1_000, { files: faulty.files });
  Object.assign(faulty.state, { fault: "ENOSPC", room: 0 });
  write("lost");
  faulty.state.fault = undefined;
  write("kept");
  log.close();
  assert.is(readFileSync(path, "latin1"), `${header}\u001e{"lost":4}\nkept`);
});

test("reports once, without throwing, when it can't create the directory", () => {
  const { log, write, errors } = createWriter("/dev/null/dir/run_1.log");
  write("a");
  write("b");
  log.close();
  assert.is(errors.length, 1);
  assert.match(errors[0] ?? "", /ENOTDIR/);
});

test("recreates a directory that was pruned between attempts", () => {
  const path = freshPath();
  const first = createWriter(path);
  first.write("a");
  first.log.close();
  rmSync(join(path, ".."), { recursive: true });
  const second = createWriter(path);
  second.write("b");
  second.log.close();
  assert.equal(second.errors, []);
  assert.is(readFileSync(path, "latin1"), `${header}b`);
});

test.run();
