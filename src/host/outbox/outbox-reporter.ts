import type { Clock } from "../../ports.ts";
import type { Database } from "../../postgres/database.ts";
import { readOutboxFacts } from "../../postgres/tables/outbox-table.ts";
import type { PageDeps } from "./take-page.ts";

export const reportIntervalMs = 30_000;

interface OutboxReporterDeps extends Pick<PageDeps, "call"> {
  readonly schema: string;
  readonly clock: Clock;
}

/** Tells the engine what's left in the outbox table, for its health checks. */
export class OutboxReporter {
  readonly #deps: OutboxReporterDeps;
  #dueMs = 0;
  #hasTrigger = false;

  constructor(deps: OutboxReporterDeps) {
    this.#deps = deps;
  }

  /** Whether inserts sent notifications, as of the last report. */
  get hasTrigger(): boolean {
    return this.#hasTrigger;
  }

  /** Makes the next report due at once. */
  onRowRejected(): void {
    this.#dueMs = 0;
  }

  reportIfDue(database: Database): void {
    const nowMs = this.#deps.clock.monotonicMs();
    if (nowMs < this.#dueMs) return;
    this.#dueMs = nowMs + reportIntervalMs;

    // The reader logs any failure that would affect this too.
    this.#report(database).catch(() => undefined);
  }

  async #report(database: Database): Promise<void> {
    const { hasTrigger, ...facts } = await readOutboxFacts(database, this.#deps.schema);
    this.#hasTrigger = hasTrigger;
    await this.#deps.call((runtime) => runtime.execute("outbox.report", facts, null));
  }
}
