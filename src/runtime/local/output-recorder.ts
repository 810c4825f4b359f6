/** Passes attempts' log lines and progress to the engine, which stores them with their runs. */

import { parseRunId, type Run } from "../../core/model/run.ts";
import { keepLine, keptProgress } from "../../core/model/run-details.ts";
import type { Engine } from "../../engine/engine.ts";
import type { ContextOrder, OutputSink } from "../../runners/callback-context.ts";

/** Creates a sink that records output and then forwards it to `next`. Debug lines and output from finished attempts are only forwarded. */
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
