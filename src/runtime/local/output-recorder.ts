/** Gives the log lines and the progress of attempts to the engine, which keeps them with their runs. */

import { parseRunId, type Run } from "../../core/model/run.ts";
import { keepLine, keptProgress } from "../../core/model/run-details.ts";
import type { Engine } from "../../engine/engine.ts";
import type { ContextOrder, OutputSink } from "../../runners/callback-context.ts";

/** A sink that does so, and then passes everything on to `next`. Lines of the level `debug`, and of attempts that have ended, are not kept. */
export function keepingOutput(next: OutputSink, engineOf: () => Engine): OutputSink {
  const runOf = ({ runId, fencingToken }: ContextOrder): Run | undefined => {
    const run = engineOf().data.runs.get(parseRunId(runId) ?? 0);
    return run?.state === "running" && run.token === fencingToken ? run : undefined;
  };
  return {
    toDate: next.toDate,
    line(order, level, message, fields, atMs) {
      const run = level === "debug" ? undefined : runOf(order);
      if (run !== undefined) {
        const line = keepLine({ atMs, attempt: order.attempt, level, message, fields });
        engineOf().output.addLines(run, { lines: [line], droppedCount: 0 });
      }
      next.line(order, level, message, fields, atMs);
    },
    progress(order, fraction, note, atMs) {
      const run = runOf(order);
      if (run !== undefined) engineOf().output.setProgress(run, keptProgress(fraction, note));
      next.progress(order, fraction, note, atMs);
    },
  };
}
