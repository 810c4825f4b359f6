import type { Outcome } from "../../core/apply/applied.ts";
import { fieldsOf, Kind, type LogRecord } from "../../core/model/record.ts";

/** The jobs that some part of the log has removed, so that their past events can be hidden. */
export class Removals {
  /** The entry that last removed each ID. Later events belong to another job. */
  readonly #indexes = new Map<string, number>();

  get size(): number {
    return this.#indexes.size;
  }

  /** Call with each record of the entry at `index`. */
  add(index: number, record: LogRecord, outcome: Outcome): void {
    const isRemoval = record[0] === Kind.TIMER_REMOVED || record[0] === Kind.JOB_REMOVED;
    if (isRemoval && outcome.kind !== "rejected") this.#indexes.set(fieldsOf(record).id, index);
  }

  /** Whether an event from the entry at `index` is about a job that has since been removed. */
  hides(event: unknown, index: number): boolean {
    const { jobId } = event as { readonly jobId?: string };
    return jobId !== undefined && index <= (this.#indexes.get(jobId) ?? 0);
  }
}
