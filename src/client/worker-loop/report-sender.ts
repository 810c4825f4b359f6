/** Delivers a worker's reports in batches, and resends each until the server has acknowledged or refused it. */

import type { ProgressReport, Report, ReportResult } from "../../contract/work-api.ts";
import { decodeValue, type EncodedValue } from "../../core/values/encoded-value.ts";
import type { Logger } from "../../ports.ts";
import type { KronError } from "../../primitives/errors.ts";
import { deliverSeparably } from "../refusals.ts";

export interface ReportSenderDeps {
  /** Outlasts outages, so it only rejects for a refusal. */
  readonly send: (reports: readonly Report[]) => Promise<readonly ReportResult[]>;
  /** Called when a report is added, and after each batch. It must call `sendBatches` soon. */
  readonly onChanged: () => void;
  readonly logger: Logger;
}

export interface QueuedReport {
  readonly report: Report;
  /** It's only decoded to be sent, because it can then take 60 times as much memory. */
  readonly result?: EncodedValue;
  /** Its approximate size. */
  readonly bytes: number;
}

/** With two, the server always has the next one queued. */
const maxRequestsInFlight = 2;
/** Per-request limits. The byte limit is approximate, and any excess waits for the next request. */
const maxReportsPerRequest = 1_000;
const maxRequestBytes = 256 * 1024;

export class ReportSender {
  readonly #deps: ReportSenderDeps;
  readonly #queue: QueuedReport[] = [];
  /** The run ID of each report that's queued or in flight, by fencing token. */
  readonly #unacknowledged = new Map<number, string>();
  #requestsInFlight = 0;
  #releaseCount = 0;

  constructor(deps: ReportSenderDeps) {
    this.#deps = deps;
  }

  get unacknowledged(): ReadonlyMap<number, string> {
    return this.#unacknowledged;
  }

  /** Whether any of those gives back a run that never started. */
  get hasReleases(): boolean {
    return this.#releaseCount > 0;
  }

  add(queued: QueuedReport): void {
    this.#unacknowledged.set(queued.report.fencingToken, queued.report.runId);
    if (queued.report.outcome === "released") this.#releaseCount += 1;
    if (this.#queue.push(queued) === 1) this.#deps.onChanged();
  }

  /** Sends what it can, and returns whether it sent anything. */
  sendBatches(): boolean {
    const countBefore = this.#requestsInFlight;
    while (this.#requestsInFlight < maxRequestsInFlight && this.#queue.length > 0) {
      const reports = this.#takeBatch();

      this.#requestsInFlight += 1;
      void this.#deliver(reports).then(() => {
        this.#requestsInFlight -= 1;
        for (const { fencingToken, outcome } of reports) {
          this.#unacknowledged.delete(fencingToken);
          if (outcome === "released") this.#releaseCount -= 1;
        }
        this.#deps.onChanged();
      });
    }
    return this.#requestsInFlight > countBefore;
  }

  #takeBatch(): Report[] {
    let sum = 0;
    const overflowIndex = this.#queue.findIndex(({ bytes }, at) => {
      sum += bytes;
      return at === maxReportsPerRequest || (at > 0 && sum > maxRequestBytes);
    });
    return this.#queue
      .splice(0, overflowIndex === -1 ? maxReportsPerRequest : overflowIndex)
      .map(({ report, result }) => (result === undefined ? report : { ...report, result: decodeValue(result) }));
  }

  /** If even a bare outcome is refused, it's dropped, and its run is retried when its lease expires. */
  #deliver(batch: readonly Report[]): Promise<void> {
    const { send, logger } = this.#deps;
    const logRejection = (runId: string | undefined, reason = "not-active"): void =>
      logger.warn({ runId, reason }, "The server rejected a run's result");

    const sendAll = async (reports: readonly Report[]): Promise<void> => {
      const results = await send(reports);
      for (const [at, { ok, reason }] of results.entries()) if (!ok) logRejection(reports[at]?.runId, reason);
    };

    return deliverSeparably(batch, {
      send: sendAll,
      lighten: (report, err) => {
        const lighter = withoutOutput(report) ?? withoutValue(report, err);
        if (lighter === undefined) logRejection(report.runId, `${err.code}: ${err.message}`);
        else logger.warn({ err, runId: report.runId }, "A run's report was refused; sending less of it");
        return lighter;
      },
    });
  }
}

/** Drops a report's progress and log lines, which it then counts as dropped. Returns undefined if it has neither. */
export function withoutOutput<Sent extends ProgressReport>(report: Sent): Sent | undefined {
  const { progress, log = [], droppedLineCount = 0, ...rest } = report;
  if (progress === undefined && log.length === 0) return undefined;
  return { ...rest, droppedLineCount: droppedLineCount + log.length } as Sent;
}

/** Replaces a report's result or error with the reason for its absence. Returns undefined if that's been done. */
function withoutValue({ result, error, ...rest }: Report, { code, message }: KronError): Report | undefined {
  if (result !== undefined) return { ...rest, resultOmittedReason: `The result couldn't be sent. ${message}` };
  if (error === undefined || error.message.startsWith(errorOmitted)) return undefined;
  return { ...rest, error: { name: "KronError", code, message: `${errorOmitted} ${message}` } };
}

const errorOmitted = "The attempt's error couldn't be sent.";
