import type { IssueDetails } from "./health.ts";
import { thresholds } from "./thresholds.ts";

/** What's in the outbox table. */
export interface OutboxFacts {
  /** Jobs that Kron has yet to pick up. */
  readonly waiting: number;
  /** The oldest one's age, or 0 if there are none. */
  readonly oldestWaitingMs: number;
  readonly rejected: number;
  /** Why the newest rejected row was rejected. */
  readonly error?: string | undefined;
}

/** Finds the jobs whose senders saw a successful commit, but that Kron hasn't accepted. */
export function checkOutbox({ waiting, oldestWaitingMs, rejected, error }: OutboxFacts): IssueDetails[] {
  const issues: IssueDetails[] = [];
  if (rejected > 0) issues.push({ kind: "outbox-rejected", count: rejected, ...(error && { error }) });
  if (oldestWaitingMs >= thresholds.outboxAgeMs)
    issues.push({ kind: "outbox-behind", count: waiting, oldestWaitingMs });
  return issues;
}
