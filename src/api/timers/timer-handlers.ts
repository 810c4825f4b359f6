import { parseTraceparent } from "../../attempts/tracing.ts";
import type { timerOperations } from "../../contract/operations/timer-operations.ts";
import type { InputOf } from "../../contract/operations.ts";
import type { ScheduleResult } from "../../contract/results/change-results.ts";
import { scopeToTenant, splitScopedId } from "../../core/model/ids.ts";
import { encodePayload } from "../../core/model/payload.ts";
import { optionError, parseInteger } from "../../core/options/option-parser.ts";
import { planDismiss } from "../../core/plan/change-plans.ts";
import { jitterMs, nextOccurrence } from "../../core/plan/recurrence.ts";
import { checkMayDefine } from "../../core/policy/privileges.ts";
import { findItem, isEvicted, rejectEnqueuedJob } from "../../engine/commands/find-item.ts";
import {
  parseImportedDependsOn,
  parseRegistration,
  parseStoredRegistration,
  type Registration,
} from "../../engine/commands/registration.ts";
import type { Engine } from "../../engine/engine.ts";
import { lastRowOf } from "../../engine/retention/evicted-items.ts";
import { forecastDueMs } from "../../engine/views.ts";
import { quote } from "../../primitives/describe.ts";
import { KronError } from "../../primitives/errors.ts";
import { systemClock } from "../../system/system.ts";
import { TimeSlice } from "../../system/time-slice.ts";
import type { Handlers, Lists } from "../shared/handler-table.ts";
import { requireVersion } from "../shared/job-version.ts";
import type { QueryContext } from "../shared/query-context.ts";
import { getTimer, listRuns, listTimers } from "./read-timers.ts";
import { listHistory } from "./timer-history.ts";
import { updateTimer } from "./update-timer.ts";

export const timerHandlers: Handlers<typeof timerOperations> = {
  "timer.schedule": scheduleTimer,
  "timer.update": (context, input) => updateTimer(context, input, { isJob: false }),
  "timer.pause": ({ commands, call }, { id, by }) => commands.pause(id, call, by),
  "timer.resume": ({ commands, call }, { id, catchUp, by }) => commands.resume(id, catchUp, call, by),
  "timer.cancel": ({ commands, call }, { id, abort = false, by }) => commands.cancel(id, abort, call, by),
  "timer.dismiss": ({ commands, call }, { id, by }) => commands.change(id, planDismiss(by), call),
  "timer.remove": ({ commands, call }, { id }) => commands.remove(id, call),
  "timer.trigger"({ engine, commands, call }, { id, payload, version, by, targets, traceparent }) {
    return commands.trigger(id, {
      payload: encodePayload(payload),
      call,
      by,
      traceparent: parseTraceparent(traceparent),
      allowed: targets,
      checkJob: () => requireVersion(engine, id, version),
    });
  },
  "timer.get": getTimer,
  "timer.next": listNextRuns,
  "run.list": listRuns,
};

export const timerLists: Lists<typeof timerOperations> = {
  "timer.list": listTimers,
  "timer.history": (context, input, onGaps) => listHistory(context, input, onGaps, rejectEnqueuedJob),
};

async function listNextRuns(
  { engine, history }: QueryContext,
  { id, count }: InputOf<"timer.next">,
): Promise<number[]> {
  const { state } = engine;
  rejectEnqueuedJob(state, id, isEvicted(state, id) ? await lastRowOf(state, history, id) : undefined);
  return isEvicted(state, id) ? [] : nextRunsInSlices(engine, findItem(state, id), count);
}

const maxNextRuns = 10_000;

/**
 * Returns a timer's next `count` (0 to 10,000) due times, including jitter. Yields to the event loop, because a cron
 * expression that rarely matches is slow to evaluate. Rejects with `KRON_OPTION_INVALID`.
 */
async function nextRunsInSlices(engine: Engine, itemIndex: number, count = 10): Promise<number[]> {
  const { state, recurrences } = engine;
  const wanted = Math.min(parseInteger(count, "count", 0, maxNextRuns), state.runsLeftOf(itemIndex));
  const id = state.items.idOf(itemIndex) ?? "";
  const recurrence = recurrences.of(state, itemIndex);

  const timeSlice = new TimeSlice(systemClock());
  const runs: number[] = [];
  let atMs = forecastDueMs(state, itemIndex);
  while (atMs !== undefined && runs.length < wanted) {
    runs.push(atMs + jitterMs(recurrence.definition, id, atMs));
    atMs = nextOccurrence(recurrence, atMs);
    if (timeSlice.isOver) await timeSlice.next();
  }
  return runs;
}

/**
 * Schedules a timer. Callback timers are rejected unless imported, because only the app that has the callback can
 * schedule one.
 */
function scheduleTimer(
  { engine, commands, call }: QueryContext,
  input: InputOf<"timer.schedule">,
): Promise<ScheduleResult> {
  const { id, options, isDeclared, ifAbsent, imported } = input;
  const { tenant, name } = splitScopedId(id);
  const requestedAtMs = imported?.fromMs ?? engine.clock.nowMs();
  const { recurrences } = engine;
  const parsed =
    imported === undefined
      ? parseRegistration(name, options, recurrences, requestedAtMs)
      : parseStoredRegistration(name, options, { compile: recurrences.compileStored.bind(recurrences) }, requestedAtMs);
  const registration = scopeToTenant(tenant, parsed);

  if (registration.definition.target.kind === "callback" && imported === undefined) {
    const hint = 'Only an app can schedule its own functions. To refer to one by name, pass task: "remind"';
    throw optionError("options", "The timer has no target: set task, module, command or http", hint);
  }
  checkMayDefine(registration.definition, input.targets);
  const dependsOn = imported?.dependsOn && parseImportedDependsOn(imported.dependsOn, registration.definition);

  const build = (itemIndex: number | undefined): Registration => {
    if (ifAbsent === true && itemIndex !== undefined && !engine.state.isIdFree(itemIndex)) {
      throw new KronError("KRON_CONFLICT", `Timer ${quote(name)} already exists`);
    }
    return {
      ...registration,
      isDeclared: isDeclared || registration.isDeclared,
      // Only the directory's owner can set the `isDeclared` input, as a service does for its config file.
      isFromClient: !isDeclared || imported !== undefined,
      imported,
      dependsOn,
      traceparent: parseTraceparent(input.traceparent),
    };
  };
  return commands.schedules.scheduleWithLock(id, build, call);
}
