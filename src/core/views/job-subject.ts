import { tenantOf } from "../model/ids.ts";
import type { JobSubject } from "../model/runs/attempt-info.ts";
import type { State } from "../state/state.ts";

/** Identifies a job in an event. `jobId` is only needed for a recurring timer's job. */
export function jobSubjectOf(state: State, timerIndex: number, jobId?: string): JobSubject {
  const id = state.timers.idOf(timerIndex) as string;
  const subject: { -readonly [Name in keyof JobSubject]: JobSubject[Name] } = { jobId: jobId ?? id };
  if (state.isPublicTimer(timerIndex)) subject.timerId = id;

  const { target } = state.definitionOf(timerIndex);
  if (target.kind === "task") {
    subject.task = target.task;
    subject.queue = state.queues.nameOf(target.task, tenantOf(id));
  }

  const group = state.timers.groups.get(timerIndex);
  if (group !== undefined) subject.group = group;
  return subject;
}

/** Returns the log field that names a timer or an enqueued job. */
export function idFieldOf(state: State, timerIndex: number): object {
  const id = state.timers.idOf(timerIndex);
  return state.isPublicTimer(timerIndex) ? { timerId: id } : { jobId: id };
}
