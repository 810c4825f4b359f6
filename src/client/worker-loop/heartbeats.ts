/** Sends a worker's heartbeats. They renew its lease, carry its runs' output, and bring back the runs that must stop. */

import type { ProgressReport } from "../../contract/work-api.ts";
import type { CancelWait, Clock, Logger } from "../../ports.ts";
import { deliverSeparably } from "../refusals.ts";
import type { ActiveRuns } from "./active-runs.ts";
import type { Lease } from "./lease.ts";
import { type ReportSender, withoutOutput } from "./report-sender.ts";
import type { Retrier } from "./retrier.ts";
import type { WorkerTransport } from "./transport.ts";

interface HeartbeatsDeps {
  readonly workerId: string;
  readonly transport: WorkerTransport;
  readonly clock: Clock;
  readonly logger: Logger;
  readonly retrier: Retrier;
  readonly lease: Lease;
  readonly runs: ActiveRuns;
  readonly reports: ReportSender;
  /** Whether the worker has any run to keep. */
  readonly hasLeases: () => boolean;
  /** Called when the server doesn't know this worker. */
  readonly onForgotten: () => void;
}

type Phase =
  | { readonly kind: "idle" | "sending" | "closed" }
  | { readonly kind: "scheduled"; readonly atMs: number; readonly cancel: CancelWait };

/** The longest interval between heartbeats, whose responses also deliver cancellations. */
const maxIntervalMs = 5_000;
/** A failed heartbeat is retried after the interval divided by this. */
const triesPerHeartbeat = 5;
/** Progress and log lines are sent within this time. */
const outputFlushMs = 1_000;
/** A prefetched job that's still running after this long is announced in a heartbeat. Most have finished by then. */
const announceStartMs = 50;
/** Overdue runs can push the count above the concurrency limit. */
const maxRunsPerHeartbeat = 10_000;

export class Heartbeats {
  readonly #deps: HeartbeatsDeps;
  #phase: Phase = { kind: "idle" };
  #hasFailed = false;
  /** The fencing tokens of the attempts that were running at the last heartbeat. */
  #announced: ReadonlySet<number> = new Set();
  #cancelAnnouncement: CancelWait | undefined;

  constructor(deps: HeartbeatsDeps) {
    this.#deps = deps;
  }

  /** Call when the worker has taken on runs. */
  onRunsAdded(): void {
    const { lease, runs } = this.#deps;
    this.#sendWithin(Math.max(0, this.#intervalMs - lease.ageMs));
    if (runs.size > 0 && this.#phase.kind !== "closed") lease.watch();
  }

  /** Call when a run has new output. */
  onOutput(): void {
    this.#sendWithin(outputFlushMs);
  }

  /** Call when prefetched jobs have started, since the server takes them for waiting until it hears otherwise. */
  announceStartsSoon(): void {
    const { clock, runs, reports } = this.#deps;
    this.#cancelAnnouncement ??= clock.wakeAfter(announceStartMs, () => {
      this.#cancelAnnouncement = undefined;
      if (!runs.values().some(({ spec }) => spec.claim.isPrefetched && !this.#announced.has(spec.fencingToken))) return;

      // A heartbeat also lists the runs that are being given back, and the server would take those for started.
      if (!reports.hasReleases) this.#sendWithin(0);
      this.announceStartsSoon();
    });
  }

  close(): void {
    if (this.#phase.kind === "scheduled") this.#phase.cancel();
    this.#phase = { kind: "closed" };
    this.#cancelAnnouncement?.();
    this.#deps.lease.unwatch();
  }

  get #intervalMs(): number {
    return Math.min(maxIntervalMs, this.#deps.lease.renewalIntervalMs);
  }

  #sendWithin(ms: number): void {
    const { clock, hasLeases } = this.#deps;
    const phase = this.#phase;
    if (phase.kind === "sending" || phase.kind === "closed" || !hasLeases()) return;

    const atMs = clock.monotonicMs() + ms;
    if (phase.kind === "scheduled") {
      if (phase.atMs <= atMs) return;
      phase.cancel();
    }
    this.#phase = { kind: "scheduled", atMs, cancel: clock.wakeAfter(ms, () => void this.#beat()) };
  }

  async #beat(): Promise<void> {
    const { runs, retrier, hasLeases } = this.#deps;
    const sending = { kind: "sending" } as const;
    this.#phase = sending;

    try {
      // The output may be why the last one got no answer, and the leases can't wait for it.
      if (hasLeases()) await this.#sendOutput(this.#hasFailed ? [] : runs.output.collect());
      this.#hasFailed = false;
    } catch (error) {
      this.#hasFailed = true;
      retrier.onFailure(error);
    }

    if (this.#phase !== sending) return;
    this.#phase = { kind: "idle" };

    const nextMs = this.#hasFailed ? this.#intervalMs / triesPerHeartbeat : this.#intervalMs;
    this.#sendWithin(runs.output.isEmpty ? nextMs : Math.min(nextMs, outputFlushMs));
  }

  /** Sends a heartbeat with the runs' new output, or several if some of that is refused. */
  #sendOutput(batch: readonly ProgressReport[]): Promise<void> {
    const { runs, logger } = this.#deps;
    // What a run has sent includes what it had to leave out.
    const originals = new Map(batch.map((report) => [report.fencingToken, report]));
    const markSent = (report: ProgressReport): void =>
      runs.output.markSent(originals.get(report.fencingToken) ?? report);

    return deliverSeparably(batch, {
      send: async (reports) => {
        await this.#send(reports);
        for (const report of reports) markSent(report);
      },
      lighten: (report, err) => {
        const lighter = withoutOutput(report);
        if (lighter === undefined) markSent(report);
        else logger.warn({ err, runId: report.runId }, "A run's log lines or progress were refused");
        return lighter;
      },
    });
  }

  async #send(output: readonly ProgressReport[]): Promise<void> {
    const { workerId, transport, clock, retrier, lease, runs, reports, onForgotten } = this.#deps;
    const sentAtMs = clock.monotonicMs();
    const active = Array.from(runs.values(), ({ spec }) => spec);
    const runIds = [...active.map(({ runId }) => runId), ...reports.unacknowledged.values()];
    this.#announced = new Set(active.map(({ fencingToken }) => fencingToken));

    const { known, stop } = await transport.heartbeat(workerId, output, runIds.slice(0, maxRunsPerHeartbeat));
    lease.renew(sentAtMs);
    retrier.onResponse();

    for (const { fencingToken, reason } of stop) runs.abort(fencingToken, reason);
    if (!known) onForgotten();
  }
}
