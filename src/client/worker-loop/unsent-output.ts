/** The log lines and progress of a worker's attempts, until the server has acknowledged them. */

import type { Claim, ProgressReport } from "../../contract/work-api.ts";
import {
  appendLog,
  countLines,
  type RunMetadata,
  type StoredLine,
  skipLines,
  toLogLine,
} from "../../core/model/runs/run-details.ts";

interface Output {
  readonly runId: string;
  log: RunMetadata["log"];
  progress: unknown;
  /** How many of the attempt's lines the server has acknowledged. */
  logOffset: number;
}

/** An attempt's output as request fields. */
interface FormattedOutput {
  readonly fields: Partial<ProgressReport>;
  /** Its approximate size. */
  readonly bytes: number;
}

/** Per-request limits. The byte limit is approximate, and any excess waits for the next request. */
const maxRunsPerRequest = 1_000;
const maxBytesPerRequest = 512 * 1024;

export class UnsentOutput {
  /** By fencing token, starting with the attempt that has waited longest to be sent. */
  readonly #outputs = new Map<number, Output>();

  get isEmpty(): boolean {
    return this.#outputs.values().every(isSent);
  }

  setProgress(claim: Claim, progress: unknown): void {
    this.#outputOf(claim).progress = progress;
  }

  addLine(claim: Claim, line: StoredLine): void {
    const output = this.#outputOf(claim);
    output.log = appendLog(output.log, { lines: [line], droppedCount: 0 });
  }

  /** Returns what's left of a finished attempt's output, and forgets it. */
  take(fencingToken: number): FormattedOutput | undefined {
    const output = this.#outputs.get(fencingToken);
    this.#outputs.delete(fencingToken);
    return output && format(output);
  }

  /** Returns as much as fits in a heartbeat. It stays here until `markSent`. */
  collect(): ProgressReport[] {
    const reports: ProgressReport[] = [];
    let totalBytes = 0;

    for (const [fencingToken, output] of this.#outputs) {
      if (reports.length === maxRunsPerRequest || totalBytes > maxBytesPerRequest) break;
      if (isSent(output)) continue;

      const { fields, bytes } = format(output);
      reports.push({ runId: output.runId, fencingToken, ...fields });
      totalBytes += bytes;
    }
    return reports;
  }

  /** Forgets the output in a report from `collect`, but not what its attempt has added since. */
  markSent({ fencingToken, log = [], droppedLineCount = 0, progress }: ProgressReport): void {
    const output = this.#outputs.get(fencingToken);
    if (output === undefined) return;

    const sentCount = log.length + droppedLineCount;
    output.log = output.log && countLines(output.log) > sentCount ? skipLines(output.log, sentCount) : undefined;
    output.logOffset += sentCount;
    if (Object.is(output.progress, progress)) output.progress = undefined;

    // Move to the back, so that a chatty run can't starve the others.
    this.#outputs.delete(fencingToken);
    this.#outputs.set(fencingToken, output);
  }

  #outputOf({ runId, fencingToken }: Claim): Output {
    return this.#outputs.getOrInsertComputed(fencingToken, () => ({
      runId,
      log: undefined,
      progress: undefined,
      logOffset: 0,
    }));
  }
}

function isSent({ log, progress }: Output): boolean {
  return log === undefined && progress === undefined;
}

function format({ log, progress, logOffset }: Output): FormattedOutput {
  const fields = {
    ...(progress !== undefined && { progress }),
    ...(log !== undefined && { log: log.lines.map(toLogLine), droppedLineCount: log.droppedCount, logOffset }),
  };
  return { fields, bytes: Buffer.byteLength(JSON.stringify(fields)) };
}
