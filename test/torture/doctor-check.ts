/**
 * Runs `kron doctor --json` as a subprocess. To save startup time, a data directory can also be checked in this
 * process.
 */

import { execFile } from "node:child_process";
import { fileURLToPath } from "node:url";
import { doctor } from "../../bin/commands/data/doctor.ts";
import { exitCodeOf } from "../../bin/exit-codes.ts";
import { Output } from "../../bin/format/output.ts";
import { plainOutput } from "../bin/plain-output.ts";

interface DoctorReport {
  readonly verdict: string;
  readonly problems: readonly { readonly code: string; readonly message: string }[];
  readonly runs: { readonly unfinished: number };
  readonly history: Record<"rows" | "inJournal" | "missing", number> &
    Record<"retained" | "dropped", readonly { readonly rows: number }[]>;
}

const program = fileURLToPath(new URL("../../lib/kron.js", import.meta.url));
const maxReportBytes = 64 << 20;
const notFoundExitCode = 3;

/** Which findings are acceptable. */
export interface DoctorExpectations {
  /** Nothing may have been written yet. */
  readonly mayBeEmpty: boolean;
  /** A sync failed, which the doctor reports until the next start. */
  readonly mayHaveFailedSync: boolean;
  /** See `HistoryLedger.mayReportMissingRows`. */
  readonly mayMissHistory?: boolean;
  /** All runs have finished. */
  readonly isSettled: boolean;
}

/** Returns the problems found. `location` is the CLI flag and value that locate the log. */
export async function checkWithDoctor(
  location: readonly ["--data-dir" | "--store", string],
  expected: DoctorExpectations,
  inProcess: boolean,
): Promise<string[]> {
  const { code, stdout, stderr } = inProcess ? await callDoctor(location[1]) : await runDoctor(location);
  if (code === notFoundExitCode && expected.mayBeEmpty) return [];
  let report: DoctorReport;
  try {
    report = JSON.parse(stdout) as DoctorReport;
  } catch {
    return [`kron doctor exited with ${code} and no report: ${stderr.slice(-2_000)}`];
  }
  const problems = report.problems
    .filter((problem) => !(expected.mayHaveFailedSync && problem.code === "sync-failed"))
    .filter((problem) => !(expected.mayMissHistory && problem.code === "history-missing"))
    .map((problem) => `kron doctor: ${problem.code}: ${problem.message}`);
  const { rows, inJournal, missing, retained, dropped } = report.history;
  const accountedRows = [...retained, ...dropped].reduce((sum, part) => sum + part.rows, inJournal + missing);
  if (accountedRows !== rows) problems.push(`kron doctor accounts for ${accountedRows} of ${rows} history rows`);
  if (problems.length === 0 && report.problems.length === 0 && (code !== 0 || report.verdict !== "ok"))
    problems.push(`kron doctor found no problem, but exited with ${code}: ${report.verdict}`);
  if (expected.isSettled && report.runs.unfinished > 0)
    problems.push(`kron doctor reports ${report.runs.unfinished} unfinished runs`);
  return problems;
}

interface DoctorOutput {
  readonly code: unknown;
  readonly stdout: string;
  readonly stderr: string;
}

function runDoctor(location: readonly string[]): Promise<DoctorOutput> {
  const args = [program, "doctor", "--json", ...location];
  return new Promise((resolve) => {
    execFile(process.execPath, args, { maxBuffer: maxReportBytes }, (error, stdout, stderr) =>
      resolve({ code: error === null ? 0 : (error.code ?? error.signal), stdout, stderr }),
    );
  });
}

async function callDoctor(directory: string): Promise<DoctorOutput> {
  const output = new CapturedOutput({ ...plainOutput, isJson: true });
  try {
    const code = await doctor({
      name: "doctor",
      dataDir: directory,
      output,
      nowMs: Date.now,
      zoneName: undefined,
      isOffline: true,
      progress: output.progress,
    });
    return { code, stdout: output.text, stderr: "" };
  } catch (error) {
    const code = exitCodeOf(error);
    return { code, stdout: output.text, stderr: error instanceof Error ? (error.stack ?? "") : String(error) };
  }
}

/** Captures output instead of printing it. */
class CapturedOutput extends Output {
  text = "";

  override line(text = ""): void {
    this.text += `${text}\n`;
  }
}
