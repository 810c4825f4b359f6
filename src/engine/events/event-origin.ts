/**
 * Every process gets every event, so the leader works out which one ran the job, and which one should act on it. A
 * process is identified by its app's ID, or by `engineProcess`.
 */

import type { Run } from "../../core/model/runs/run.ts";
import type { App } from "../apps/app.ts";
import type { Engine } from "../engine.ts";
import { type EventOrigin, engineProcess } from "./event-hub.ts";

/** Finds the origin of an event about `run`, or about a job without one. `sinceMs` is when this engine started. */
export function findOrigin(engine: Engine, run: Run | undefined, sinceMs: number): EventOrigin {
  const { state, apps, declaredTimers } = engine;
  const home = homeAppOf(engine);
  const idOf = (app: App | undefined): string | undefined => (app && app === home ? engineProcess : app?.id);

  const app = run === undefined || run.worker === 0 ? undefined : apps.registry.byWorker(run.worker);
  const ranHere = run?.worker === 0 && run.process === state.process && run.startedAtMs >= Math.max(1, sinceMs);
  const ranIn = ranHere ? engineProcess : idOf(app);
  if (app?.session !== undefined) return { ranIn, primary: ranIn };
  if (home !== undefined || declaredTimers.own !== undefined) return { ranIn, primary: engineProcess };

  // A supervisor or a server has no listeners of its own.
  const { ready, connected } = apps.registry;
  return { ranIn, primary: idOf(ready.find(({ isWorker }) => isWorker) ?? connected[0]) };
}

/** Returns how an origin refers to an attached app's process. */
export function processIdOf(engine: Engine, appId: string): string {
  return homeAppOf(engine)?.id === appId ? engineProcess : appId;
}

/** Returns the app that shares the engine's process, unless that one calls the engine directly. */
function homeAppOf({ state, apps, declaredTimers }: Engine): App | undefined {
  if (declaredTimers.own !== undefined) return undefined;

  let home: App | undefined;
  for (const app of apps.registry.all()) {
    if (app.isWorker && app.session?.connection.process === state.process && (home === undefined || app.isOwn))
      home = app;
  }
  return home;
}
