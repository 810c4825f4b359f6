import { appendFileSync, mkdirSync, renameSync, rmSync, truncateSync, writeFileSync } from "node:fs";
import { dirname, join } from "node:path";
import * as assert from "uvu/assert";
import {
  decodeMarker,
  encodeMarker,
  maxMarkerBytes,
  type RunLogMarker,
  type RunLogPiece,
  RunLogSplitter,
} from "../../src/output/run-log-format.ts";
import { followLog, listRunLogs, readRunLog } from "../../src/output/run-log-reader.ts";
import { RunLogWriter } from "../../src/output/run-log-writer.ts";
import { systemClock } from "../../src/system/system.ts";
import { suite } from "../support/suite.ts";
import { createLogDirectory, runId, writeRunLog } from "./log-directory.ts";

const test = suite("logs/run-log-reader");
const { path: directory, dispose } = createLogDirectory();

test.after(dispose);

/** Converts pieces to strings, merging adjacent output and showing markers in angle brackets. */
function formatPieces(pieces: readonly RunLogPiece[]): string[] {
  const texts: string[] = [];
  let output = "";
  for (const piece of pieces) {
    if (piece.kind === "output") output += Buffer.from(piece.bytes).toString("latin1");
    else {
      if (output !== "") texts.push(output);
      output = "";
      texts.push(`<${piece.mark.kind}>`);
    }
  }
  return output === "" ? texts : [...texts, output];
}

function split(bytes: Buffer, chunkBytes: number): string[] {
  const splitter = new RunLogSplitter();
  const pieces: RunLogPiece[] = [];
  for (let offset = 0; offset < bytes.length; offset += chunkBytes)
    pieces.push(...splitter.push(bytes.subarray(offset, offset + chunkBytes)));
  return formatPieces([...pieces, ...splitter.end()]);
}

test("round-trips markers within the size limit and rejects malformed ones", () => {
  const marks: RunLogMarker[] = [
    { kind: "attempt", attempt: 60_000, atMs: 8.64e15 },
    { kind: "truncated", maxBytes: 2 ** 30 },
    { kind: "lost", bytes: Number.MAX_SAFE_INTEGER },
  ];
  for (const mark of marks) {
    const line = encodeMarker(mark);
    assert.ok(line.length <= maxMarkerBytes);
    assert.equal(decodeMarker(Buffer.from(line.subarray(1, -1)).toString()), mark);
  }
  for (const text of ["", "{", "null", "[]", "{}", '{"attempt":1}', '{"truncated":-1}', '{"lost":"x"}']) {
    assert.is(decodeMarker(text), undefined);
  }
});

test("the splitter finds markers at the start of a line, regardless of chunk size", () => {
  const attempt = Buffer.from(encodeMarker({ kind: "attempt", attempt: 1, atMs: 5 })).toString("latin1");
  const cut = Buffer.from(encodeMarker({ kind: "truncated", maxBytes: 9 })).toString("latin1");
  const text = `${attempt}one\ntwo\n${attempt}\u001enot a mark\n\u001e{}\nx${cut}${cut}\u001e${"y".repeat(500)}\nend\u001e`;
  const expected = [
    ...["<attempt>", "one\ntwo\n", "<attempt>", `\u001enot a mark\n\u001e{}\nx${cut}`],
    ...["<truncated>", `\u001e${"y".repeat(500)}\nend\u001e`],
  ];
  for (const chunkBytes of [1, 2, 3, 7, 64, 4_096])
    assert.equal(split(Buffer.from(text, "latin1"), chunkBytes), expected);
});

test("the splitter buffers a possible marker and flushes it at the end", () => {
  const splitter = new RunLogSplitter();
  assert.equal(splitter.push(Buffer.from('\u001e{"att')), []);
  assert.equal(formatPieces(splitter.end()), ['\u001e{"att']);
  assert.equal(splitter.end(), []);
});

test("listRunLogs() returns the newest first, or an empty array for a timer without logs", () => {
  for (const run of [1, 36, 35]) writeRunLog(directory, "listed", runId(run), run, 1_774_746_000_000);
  writeFileSync(join(directory, "logs/runs/listed/other.txt"), "");
  mkdirSync(join(directory, "logs/runs/listed/run_9.log"));
  const logs = listRunLogs(directory, "listed");
  assert.equal(
    logs.map((log) => [log.runId, log.bytes]),
    [
      [runId(36), 36],
      [runId(35), 35],
      [runId(1), 1],
    ],
  );
  assert.is(logs[0]?.modifiedMs, 1_774_746_000_000);
  assert.equal(listRunLogs(directory, "unknown"), []);
});

test("readRunLog() yields a large log in chunks, and nothing for a missing one", () => {
  writeRunLog(directory, "large", runId(1), 200_000, 1_774_746_000_000);
  const pieces = [...readRunLog(join(directory, "logs/runs/large", `${runId(1)}.log`))].map(({ length }) => length);
  assert.ok(pieces.length > 1);
  assert.is(
    pieces.reduce((sum, length) => sum + length, 0),
    200_000,
  );
  assert.equal([...readRunLog(join(directory, "nowhere"))], []);
});

/** Follows a file, running the next of `steps` each time the reader catches up. */
async function follow(path: string, steps: readonly (() => void)[]): Promise<string> {
  const queue = [...steps];
  const isComplete = (): boolean => {
    queue.shift()?.();
    return queue.length === 0;
  };
  let text = "";
  for await (const bytes of followLog(path, { clock: systemClock(), isComplete, pollMs: 5 })) {
    text += Buffer.from(bytes).toString("latin1");
  }
  return text;
}

test("followLog() waits for the file to appear and streams output until the run finishes", async () => {
  const path = join(directory, "logs", "late", "run_1.log");
  const writer = new RunLogWriter({ path, maxBytes: 1_000 }, { attempt: 1, startedAtMs: 5 });
  const add = (text: string) => () => writer.write(Buffer.from(text));
  const text = await follow(path, [() => undefined, add("one\n"), () => undefined, add("two\n"), add("last words\n")]);
  writer.close();
  assert.is(text, '\u001e{"attempt":1,"at":5}\none\ntwo\nlast words\n');
});

test("followLog() starts over after truncation and tolerates deletion", async () => {
  const path = join(directory, "logs", "cut", "run_1.log");
  mkdirSync(dirname(path), { recursive: true });
  writeFileSync(path, "a long beginning\n");
  const text = await follow(path, [
    () => undefined,
    () => {
      truncateSync(path, 0);
      appendFileSync(path, "restarted\n");
    },
    () => rmSync(path),
    () => undefined,
  ]);
  assert.is(text, "a long beginning\nrestarted\n");
});

test("followLog() drains a rotated file before switching to its replacement", async () => {
  const path = join(directory, "rotated.log");
  writeFileSync(path, "one\n");
  const rotate = (): void => {
    appendFileSync(path, "two\n");
    renameSync(path, `${path}.1`);
    writeFileSync(path, "three\n");
  };
  assert.is(await follow(path, [rotate]), "one\ntwo\nthree\n");
});

test("followLog() yields nothing for a run with no output", async () => {
  assert.is(await follow(join(directory, "never"), [() => undefined]), "");
});

test("followLog() picks up changes through the file watcher without waiting for the next poll", async () => {
  const path = join(directory, "watched.log");
  writeFileSync(path, "a");
  let checkCount = 0;
  const isComplete = (): boolean => {
    checkCount += 1;
    if (checkCount === 1) setTimeout(() => appendFileSync(path, "b"), 50);
    return checkCount > 1;
  };
  let text = "";
  for await (const bytes of followLog(path, { clock: systemClock(), isComplete, pollMs: 3_600_000 })) {
    text += Buffer.from(bytes).toString("latin1");
  }
  assert.is(text, "ab");
});

test.run();
