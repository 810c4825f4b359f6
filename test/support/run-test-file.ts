/**
 * Runs one test file in a process of its own and judges it. The process leads its own group, so that all processes that the test started
 * can be ended with it, also when it hangs.
 */

import { type ChildProcess, spawn } from "node:child_process";
import { join } from "node:path";
import type { Readable } from "node:stream";
import { fileURLToPath } from "node:url";
import { Deadline } from "./deadline.ts";
import { isForRegistry, tierOf } from "./find-test-files.ts";
import { END_OF_FILE, REPORT_FD, REPORT_VARIABLE, type TestReport } from "./report.ts";

/** What became of one test file; it has passed if `troubles` is empty. */
export interface FileResult {
  readonly file: string;
  readonly report: TestReport | undefined;
  readonly troubles: readonly string[];
  readonly output: string;
  readonly seconds: number;
}

const outputGraceMs = 3_000;
/** Campaigns do at length what others have covered; being watched would double their time. They try the program as it ships. */
const unwatched = { NODE_V8_COVERAGE: undefined, TEST_KRON_PROGRAM: undefined };
/** From Node 22 on, the many processes of a run share here what was compiled. The next build removes it. */
const compiledPath = fileURLToPath(new URL("../../compiled", import.meta.url));
const outputBytesMax = 16 * 1024 * 1024;
const groups = new Set<number>();

/** Ends every test process that still runs, and what those started. */
export function killTestProcesses(): void {
  for (const pid of groups) killGroup(pid);
}

/**
 * Runs `root`/`file` and resolves when it is over; it is killed when a test continues for `silenceMs` after its own
 * deadline, or anything else takes as long. Never rejects.
 */
export async function runTestFile(root: string, file: string, silenceMs: number, isAgain = false): Promise<FileResult> {
  const startedMs = performance.now();
  const child = spawn(process.execPath, [join(root, file)], {
    detached: true,
    stdio: ["ignore", "pipe", "pipe", "pipe"],
    // Where it is set, each Node of the many that tests start reads some hundred certificates, which takes it longer than
    // all else. Only package managers need them.
    env: {
      ...ownEnvironment(),
      // Coverage is less exact for functions that come from a cache.
      ...(process.env.NODE_V8_COVERAGE === undefined ? { NODE_COMPILE_CACHE: compiledPath } : {}),
      ...(tierOf(file) === "campaign" ? unwatched : {}),
      ...(isForRegistry(file) ? {} : { NODE_EXTRA_CA_CERTS: undefined }),
      [REPORT_VARIABLE]: String(REPORT_FD),
    },
  });
  const output = collect([child.stdout, child.stderr]);
  const reports = child.stdio[REPORT_FD] as Readable;
  const reported = collect([reports]);
  const running = (): string => reported().split("\n").at(-2) ?? "";
  const ending = await waitForEnd(child, reports, silenceMs, running);
  // Once in thousands of processes, Node 20 never ends: its main thread waits for a compiler thread, which waits for the main thread.
  if (!isAgain && ending.exit === "SIGKILL" && running().endsWith(END_OF_FILE)) {
    return runTestFile(root, file, silenceMs, true);
  }
  const report = readReport(reported().split("\n").at(-1) ?? "");
  const seconds = (performance.now() - startedMs) / 1000;
  return { file, report, troubles: judge(report, ending), output: output(), seconds };
}

interface Ending {
  readonly exit: string;
  readonly troubles: readonly string[];
}

function collect(streams: readonly (Readable | null)[]): () => string {
  const chunks: Buffer[] = [];
  let bytes = 0;
  for (const stream of streams) {
    stream?.on("data", (chunk: Buffer) => {
      bytes += chunk.length;
      if (bytes <= outputBytesMax) chunks.push(chunk);
    });
  }
  return () => Buffer.concat(chunks).toString("utf8");
}

/** Resolves once the process has exited and its output is closed, with force where it does not come to that. */
function waitForEnd(child: ChildProcess, reports: Readable, silenceMs: number, running: () => string): Promise<Ending> {
  const troubles: string[] = [];
  let exit: string | undefined;
  if (child.pid !== undefined) groups.add(child.pid);
  const listen = (): Deadline => {
    const [, ownMs = "0", name = "its beginning"] = /^(\d+) (.*)$/.exec(running()) ?? [];
    const wholeMs = Number(ownMs) + silenceMs;
    return new Deadline(wholeMs, () => {
      troubles.push(`no progress for ${wholeMs / 1000} s in ${name}; killed`);
      killGroup(child.pid);
    });
  };
  let deadline = listen();
  reports.on("data", () => {
    if (exit !== undefined) return;
    deadline.clear();
    deadline = listen();
  });
  return new Promise((resolve) => {
    child.on("error", (error) => {
      deadline.clear();
      resolve({ exit: "was not started", troubles: [error.message] });
    });
    child.on("exit", (code, signal) => {
      deadline.clear();
      exit = String(signal ?? code);
      deadline = new Deadline(outputGraceMs, () => {
        troubles.push("left a child process behind that holds its output; killed");
        killGroup(child.pid);
        for (const stream of child.stdio) stream?.destroy();
      });
    });
    child.on("close", () => {
      deadline.clear();
      killGroup(child.pid);
      if (child.pid !== undefined) groups.delete(child.pid);
      resolve({ exit: exit ?? "was not started", troubles });
    });
  });
}

function killGroup(pid: number | undefined): void {
  if (pid === undefined) return;
  try {
    process.kill(-pid, "SIGKILL");
  } catch {
    // Nothing of the group is left, which is what was wanted.
  }
}

function readReport(text: string): TestReport | undefined {
  try {
    return JSON.parse(text) as TestReport;
  } catch {
    // Nothing, or half a report: the file is judged as one that reported nothing.
    return undefined;
  }
}

function judge(report: TestReport | undefined, { exit, troubles }: Ending): string[] {
  const all = [...troubles];
  if (report === undefined) all.push(`no report (exit ${exit}); does it use test/support/suite.ts?`);
  else all.push(...report.troubles);
  if (report !== undefined && report.failed > 0) all.push(`${report.failed} failed`);
  if (all.length === 0 && exit !== "0") all.push(`all tests passed, but exit ${exit}`);
  return all;
}

/** The environment without the settings of `npm run`: its `--silent` would hold for each npm that a test starts. */
function ownEnvironment(): NodeJS.ProcessEnv {
  return Object.fromEntries(Object.entries(process.env).filter(([name]) => !name.startsWith("npm_")));
}
