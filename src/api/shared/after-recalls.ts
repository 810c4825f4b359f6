import type { Engine } from "../../engine/engine.ts";

/**
 * Settles like `change`, once it has taken effect in the apps and workers too. Until then, one of them could still start
 * a prefetched job that the change has paused, cancelled, or put behind another. See `RecallWaits`.
 */
export function afterRecalls<Result>(engine: Engine, change: Promise<Result>): Promise<Result> {
  return change.then((result) => {
    // The jobs of a large change reach their lanes over several turns, and any of them may belong at the front.
    const recallsAll = engine.scheduler.timeline.nextDueMs <= engine.state.atMs;
    return engine.dispatcher.prefetch.whenRecalled({ recallsAll })?.then(() => result) ?? result;
  });
}
