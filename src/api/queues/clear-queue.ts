/**
 * Implements `queue.clear`. Jobs are changed in batches of one log entry each, so a queue of any size can be cleared without holding up
 * other work. It isn't atomic: after a crash, call it again.
 */

import { type Tenant, tenantOf } from "../../core/model/ids.ts";
import { CancelMode, Kind, type LogRecord } from "../../core/model/record.ts";
import { optionError } from "../../core/options/option-parser.ts";
import { isOneShot } from "../../core/plan/recurrence.ts";
import type { Engine } from "../../engine/engine.ts";
import type { Settle } from "../../engine/log-writer.ts";
import { lastRowsOf } from "../../engine/maintenance/evicted-timers.ts";
import { systemClock } from "../../system/system.ts";
import { TimeSlice } from "../../system/time-slice.ts";
import type { InputOf } from "../contract/operations.ts";
import type { QueueClearResult, QueueView } from "../contract/queue-schemas.ts";
import type { QueryContext } from "../handlers/reads.ts";
import { type Phase, phaseOf } from "./job-counts.ts";
import { getQueue } from "./queue-handlers.ts";

const pendingPhases: readonly Phase[] = ["waiting", "scheduled", "retrying", "paused"];
const batchSize = 1_000;
/** Cancelling a job copies its payload and failures into the history. */
const maxBatchBytes = 1 << 20;

/**
 * Cancels a queue's pending and paused jobs, or removes its dead ones. Running jobs, recurring timers, and jobs enqueued after the scan
 * starts are left alone.
 */
export async function clearQueue(context: QueryContext, input: InputOf<"queue.clear">): Promise<QueueClearResult> {
  const phases = input.state ?? pendingPhases;
  if (phases.length === 0) throw optionError("state", "Expected at least one state, got an empty array");
  const queue = await getQueue(context, input);
  const isDryRun = input.dryRun === true;
  const clear = () => clearJobs(context, queue, phases, isDryRun);
  // A prefetched job looks like a running one, so it would be left alone and then start after the call.
  return isDryRun || !phases.includes("waiting") ? clear() : context.engine.dispatcher.prefetch.whileDisabled(clear);
}

async function clearJobs(
  { engine, commands, history }: QueryContext,
  { name, tenant }: QueueView,
  phases: readonly Phase[],
  isDryRun: boolean,
): Promise<QueueClearResult> {
  const { data, clock, queues } = engine;
  const { timers } = data;
  await commands.settled();
  const { recordCount, historyCount } = data;
  const isInQueue = (task: string, owner: Tenant): boolean =>
    (tenant === null || owner === tenant) && queues.of(task, owner).name === name;
  const batch = new Batch(engine, isDryRun);
  const timeSlice = new TimeSlice(systemClock());
  const nowMs = clock.nowMs();
  // A dead job that's evicted during the scan below is found in the history afterward.
  for (let timerIndex = 0; timerIndex < timers.indexCount; timerIndex++) {
    if (batch.isFull || (timerIndex % batchSize === 0 && timeSlice.isOver)) {
      await batch.write();
      await timeSlice.next();
    }
    if (!timers.has(timerIndex) || timers.rank.get(timerIndex) > recordCount) continue;
    const definition = data.definitionOf(timerIndex);
    const { target } = definition;
    if (target.kind !== "task" || !isOneShot(definition) || !isInQueue(target.task, timers.tenantOf(timerIndex)))
      continue;
    const [phase] = phaseOf(data, timerIndex, nowMs);
    if (!phases.includes(phase)) continue;
    if (phase === "dead") batch.add([Kind.TIMER_REMOVED, timers.idOf(timerIndex) as string]);
    else batch.cancel(timerIndex);
  }
  await batch.write();
  for await (const rows of lastRowsOf(data, history, phases.includes("dead") ? ["dead"] : [], {})) {
    for (const [{ task, timerId, seq }] of rows) {
      if (task === undefined || seq > historyCount || timers.indexOf(timerId) !== undefined) continue;
      if (isInQueue(task, tenantOf(timerId))) batch.add([Kind.TIMER_REMOVED, timerId]);
    }
    await batch.write();
  }
  return { changedCount: batch.changedCount, isDryRun };
}

/** Collects records, and counts those that take effect. `apply` rejects the record for a job that has started in the meantime. */
class Batch {
  changedCount = 0;
  readonly #engine: Engine;
  readonly #isDryRun: boolean;
  readonly #records: LogRecord[] = [];
  #bytes = 0;

  constructor(engine: Engine, isDryRun: boolean) {
    this.#engine = engine;
    this.#isDryRun = isDryRun;
  }

  get isFull(): boolean {
    return this.#records.length >= batchSize || this.#bytes >= maxBatchBytes;
  }

  cancel(timerIndex: number): void {
    const { data } = this.#engine;
    this.#bytes += data.historyBytesOf(timerIndex);
    this.add([Kind.TIMER_CANCELLED, data.timers.reference(timerIndex), CancelMode.UNLESS_RUNNING]);
  }

  add(record: LogRecord): void {
    this.#records.push(record);
  }

  /** Resolves once the records are durable. */
  async write(): Promise<void> {
    const records = this.#records.splice(0);
    this.#bytes = 0;
    if (this.#isDryRun) this.changedCount += records.length;
    if (this.#isDryRun || records.length === 0) return;
    const { logWriter } = this.#engine;
    this.#engine.requireWritable();
    // One callback for the batch, because a promise per record would cost more than the record itself.
    await new Promise<void>((resolve, reject) => {
      let remaining = records.length;
      const settle: Settle = (outcome, error) => {
        if (outcome === undefined) reject(error);
        else if (outcome.kind !== "rejected") this.changedCount += 1;
        if (--remaining === 0) resolve();
      };
      for (const record of records) logWriter.propose(record, settle);
    });
    await this.#engine.waitForHistory();
  }
}
