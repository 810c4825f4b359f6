/** Passes attempts' log lines, progress, and cursors to the engine, which stores them with their runs. */

import type { AppAttempts } from "../attach/app-attempts.ts";
import { staleSaveError } from "../core/model/runs/ledger-save.ts";
import { parseRunId, type Run } from "../core/model/runs/run.ts";
import { toStoredLine } from "../core/model/runs/run-details.ts";
import { Enqueuer } from "../engine/commands/enqueuer.ts";
import type { Engine } from "../engine/engine.ts";
import type { OutputSink } from "../handler/callback-context.ts";
import type { ContextSpec } from "../ports.ts";

/**
 * Creates a sink that records output and then forwards it to `next`. Debug lines and output from finished attempts are
 * only forwarded.
 */
export function createOutputRecorder(next: OutputSink, getEngine: () => Engine, adopter?: AppAttempts): OutputSink {
  const runOf = ({ runId, fencingToken }: ContextSpec): Run | undefined => {
    const run = getEngine().state.runs.get(parseRunId(runId) ?? 0);
    return run?.state === "running" && run.token === fencingToken ? run : undefined;
  };

  return {
    toDate: next.toDate,
    line(spec, level, message, fields, atMs) {
      const run = level === "debug" ? undefined : runOf(spec);
      if (run !== undefined) {
        const line = toStoredLine({ atMs, attempt: spec.attempt, level, message, fields });
        getEngine().output.addLines(run, { lines: [line], droppedCount: 0 });
      }
      next.line(spec, level, message, fields, atMs);
    },
    async enqueue(jobs) {
      const { unpackJobs } = await import("../api/workers/app-requests.ts");
      return new Enqueuer(getEngine()).enqueue(unpackJobs({ jobs }, getEngine().clock.nowMs()));
    },
    async saveLedger(spec, save) {
      try {
        const run = runOf(spec);
        if (run === undefined) throw staleSaveError();
        await getEngine().stopper.saveLedger(run, spec.fencingToken, save);
      } catch (error) {
        // An attempt can outlive the engine that started it.
        if (!adopter?.tokens.includes(spec.fencingToken)) throw error;
        await adopter.saveLedger(spec, save);
      }
    },
    awaiting(spec, id) {
      const run = runOf(spec);
      if (run !== undefined) getEngine().stopper.onAwaiting(run, id);
    },
    progress(spec, progress, atMs) {
      const run = runOf(spec);
      if (run !== undefined) getEngine().output.setProgress(run, progress);
      next.progress(spec, progress, atMs);
    },
  };
}
