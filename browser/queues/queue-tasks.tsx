/** A queue's tasks, and the dialogs that pause and resume one. */

import type { VNode } from "preact";
import { useState } from "preact/hooks";
import type { QueueDetails } from "../../src/contract/results/job-views.ts";
import type { QueueView, TaskPause } from "../../src/contract/schemas/queue-schemas.ts";
import { describePause } from "../../src/contract/text/job-text.ts";
import { otherLimitsApply, pausingPartText } from "../../src/contract/text/queue-text.ts";
import { formatDurationLabel, shortId } from "../../src/text/prose.ts";
import { ConfirmDialog, DialogButton, type DialogProps } from "../actions.tsx";
import { Section } from "../components.tsx";
import { callApi } from "../connection.ts";
import { usePageState } from "../live.ts";
import { usePauseFields } from "../pause-all.tsx";
import { hrefWithQuery, searchTerm } from "../route.ts";
import { pauseQueue } from "./pause-queue.ts";

export function QueueTasks({ queue, tasks }: Pick<QueueDetails, "queue" | "tasks">): VNode | null {
  const { times } = usePageState();
  const { pausedTasks = [] } = queue;
  // A pause outlives its task's handler.
  const names = [...new Set([...tasks, ...pausedTasks].map(({ task }) => task))];
  if (names.length === 0) return null;

  const describe = (pause: TaskPause): string => {
    const scope = pause.tenant === null ? "All tenants: " : `Tenant ${shortId(pause.tenant)}: `;
    return (pause.tenant === queue.tenant ? "" : scope) + describePause(pause, times);
  };

  return (
    <Section name="Tasks" note="Median duration">
      <ul class="lines">
        {names.map((task) => {
          const { medianMs } = tasks.find((each) => each.task === task) ?? {};
          const pauses = pausedTasks.filter((each) => each.task === task);
          return (
            <li key={task}>
              <span class="rest">
                <a class="link" href={hrefWithQuery({ q: searchTerm("task", task), after: "" })}>
                  {task}
                </a>
                {pauses.map((pause) => (
                  <span key={pause.tenant} class="block warn">
                    {describe(pause)}
                  </span>
                ))}
              </span>
              <span class="end soft nowrap">{medianMs !== undefined && formatDurationLabel(medianMs)}</span>
              {(names.length > 1 || pauses.length > 0) && <TaskPauseButton queue={queue} task={task} variant="text" />}
            </li>
          );
        })}
      </ul>
    </Section>
  );
}

interface TaskProps {
  readonly queue: QueueView;
  readonly task: string;
}

/** "Pause task…", or "Resume task…" if the viewer can end a pause. */
export function TaskPauseButton({ variant, ...props }: TaskProps & { readonly variant?: "text" }): VNode {
  return (
    <DialogButton variant={variant} renderDialog={(close) => <PauseOrResumeDialog {...props} close={close} />}>
      {hasOwnPause(props) ? "Resume task…" : "Pause task…"}
    </DialogButton>
  );
}

function hasOwnPause({ queue, task }: TaskProps): boolean {
  return queue.pausedTasks?.some((pause) => pause.task === task && pause.tenant === queue.tenant) === true;
}

/** Keeps showing the dialog that was opened, even if someone else pauses or resumes the task in the meantime. */
function PauseOrResumeDialog({ close, ...props }: TaskProps & DialogProps): VNode {
  const { times } = usePageState();
  const [wasPaused] = useState(hasOwnPause(props));
  const { reason, untilMs, fields } = usePauseFields();
  const input = { queue: props.queue.name, task: props.task };
  const verb = wasPaused ? "Resume" : "Pause";

  return (
    <ConfirmDialog
      title={`${verb} task ${shortId(input.task)}?`}
      description={wasPaused ? otherLimitsApply : pausingPartText}
      confirmLabel={`${verb} task`}
      close={close}
      onConfirm={() =>
        wasPaused ? callApi("queue.resume", input) : pauseQueue({ ...input, reason, until: untilMs }, times)
      }
    >
      {!wasPaused && fields}
    </ConfirmDialog>
  );
}
