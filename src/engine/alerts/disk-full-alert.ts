/** Sends the `disk-full` issue to the rules that want critical ones. Any other issue is recorded first, which this one can't be. */

import { keyOf } from "../../core/health/assess.ts";
import { describeIssue, describeResolved, formatIssue } from "../../core/health/describe.ts";
import type { IssueReport } from "../../core/health/issue-report.ts";
import type { LogWriter } from "../log-writer.ts";
import type { DataOrigin } from "./inherited-hooks.ts";
import { UnstoredNotifier, type UnstoredNotifierDeps } from "./unstored-notifier.ts";

interface DiskFullAlertDeps extends UnstoredNotifierDeps {
  readonly logWriter: Pick<LogWriter, "isWritable" | "isRejecting">;
  readonly isInService: () => boolean;
  readonly origin: DataOrigin | undefined;
}

/** A disk that's only full for a moment alerts nobody. */
const checkIntervalMs = 10_000;
const subject = { kind: "disk-full", tenant: null, check: "runtime", severity: "critical" } as const;

export class DiskFullAlert {
  readonly #deps: DiskFullAlertDeps;
  readonly #notifier: UnstoredNotifier;
  #isWatching = false;
  /** When the latest outage began and, if it's over, ended. */
  #outage: { readonly sinceMs: number; untilMs?: number } | undefined;

  constructor(deps: DiskFullAlertDeps) {
    this.#deps = deps;
    this.#notifier = new UnstoredNotifier("critical", deps);
  }

  /** Call when the log stops or resumes accepting writes. */
  onWritable(isWritable: boolean): void {
    const nowMs = this.#deps.clock.nowMs();
    if (!isWritable) this.#outage = { sinceMs: nowMs };
    else if (this.#outage !== undefined) this.#outage.untilMs = nowMs;

    if (!this.#isWatching && this.#deps.alerts.rules.length > 0) this.#checkLater();
  }

  #checkLater(): void {
    this.#isWatching = true;
    this.#deps.clock.wakeAfter(checkIntervalMs, () => this.#check(), false);
  }

  #check(): void {
    const { logWriter, clock, isInService, origin } = this.#deps;
    this.#isWatching = false;
    // A copy hasn't been able to remove the original's rules yet.
    if (this.#outage === undefined || !isInService() || origin?.isCopy() === true) return;

    const { sinceMs, untilMs = clock.nowMs() } = this.#outage;
    const open = { ...subject, key: keyOf(subject), sinceMs };
    const issue: IssueReport = logWriter.isRejecting
      ? { ...open, message: formatIssue(open, untilMs), nextStep: describeIssue(open, untilMs).nextStep }
      : { ...open, message: describeResolved({ ...open, resolvedAtMs: untilMs }) };
    this.#notifier.update({ timerId: issue.kind, issue }, logWriter.isRejecting ? sinceMs : undefined);

    if (!logWriter.isWritable || this.#notifier.hasOpenOutage) this.#checkLater();
  }
}
