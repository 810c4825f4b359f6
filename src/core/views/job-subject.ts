import { tenantOf } from "../model/ids.ts";
import type { JobSubject } from "../model/runs/attempt-info.ts";
import type { State } from "../state/state.ts";

/** Identifies a job in an event. `jobId` is only needed for a recurring timer's job. */
export function jobSubjectOf(state: State, itemIndex: number, jobId?: string): JobSubject {
  const id = state.items.idOf(itemIndex) as string;
  const subject: { -readonly [Name in keyof JobSubject]: JobSubject[Name] } = { jobId: jobId ?? id };
  if (state.isTimer(itemIndex)) subject.timerId = id;

  const { target } = state.definitionOf(itemIndex);
  if (target.kind === "task") {
    subject.task = target.task;
    subject.queue = state.queues.nameOf(target.task, tenantOf(id));
  }

  const group = state.items.groups.get(itemIndex);
  if (group !== undefined) subject.group = group;
  return subject;
}

/** Returns the log field that names a timer or an enqueued job. */
export function idFieldOf(state: State, itemIndex: number): object {
  const id = state.items.idOf(itemIndex);
  return state.isTimer(itemIndex) ? { timerId: id } : { jobId: id };
}
