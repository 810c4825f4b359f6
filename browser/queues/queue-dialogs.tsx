/** The buttons and dialogs that pause a queue, resume it, and edit its limits. */

import type { VNode } from "preact";
import { useState } from "preact/hooks";
import type { QueueView } from "../../src/contract/schemas/queue-schemas.ts";
import { describePause } from "../../src/contract/text/job-text.ts";
import {
  describePausing,
  describeResuming,
  describeSharedSlots,
  limitNames,
} from "../../src/contract/text/queue-text.ts";
import { sentence, sentences, shortId } from "../../src/text/prose.ts";
import { ConfirmDialog, DialogButton, type DialogProps } from "../actions.tsx";
import { ApiError, callApi } from "../connection.ts";
import { usePageState } from "../live.ts";
import { usePauseFields } from "../pause-all.tsx";
import { type LimitEdits, LimitFields, saveLimits } from "./limit-fields.tsx";
import { pauseQueue } from "./pause-queue.ts";

interface QueueProps {
  readonly queue: QueueView;
}

interface ButtonProps extends QueueProps {
  readonly variant?: "main" | "bare" | "text" | undefined;
}

/** "Pause…", or "Resume…" if the queue is paused. */
export function PauseButton({ queue, variant }: ButtonProps): VNode {
  return (
    <DialogButton variant={variant} renderDialog={(close) => <PauseOrResumeDialog queue={queue} close={close} />}>
      {queue.isPaused ? "Resume…" : "Pause…"}
    </DialogButton>
  );
}

/** Keeps showing the dialog that was opened, even if someone else pauses or resumes the queue in the meantime. */
function PauseOrResumeDialog(props: QueueProps & DialogProps): VNode {
  const [wasPaused] = useState(props.queue.isPaused);
  return wasPaused ? <ResumeDialog {...props} /> : <PauseDialog {...props} />;
}

function PauseDialog({ queue, close }: QueueProps & DialogProps): VNode {
  const { name } = queue;
  const { times } = usePageState();
  const { reason, untilMs, fields } = usePauseFields();

  return (
    <ConfirmDialog
      title={`Pause ${shortId(name)}?`}
      description={describePausing(queue)}
      confirmLabel="Pause queue"
      close={close}
      onConfirm={() => pauseQueue({ queue: name, reason, until: untilMs }, times)}
    >
      {fields}
    </ConfirmDialog>
  );
}

function ResumeDialog({ queue, close }: QueueProps & DialogProps): VNode {
  const { times } = usePageState();
  const { name, pause } = queue;
  const resume = async (): Promise<void> => {
    if (!(await callApi("queue.resume", { queue: name })).queue.isPaused) return;
    const message = "This queue is paused for all tenants, so it can't be resumed for just one";
    throw new ApiError({ error: { code: "KRON_FORBIDDEN", message } });
  };

  return (
    <ConfirmDialog
      title={`Resume ${shortId(name)}?`}
      description={describeResuming(queue)}
      confirmLabel="Resume queue"
      close={close}
      onConfirm={resume}
    >
      {pause && (
        <p class="box soft">
          {sentences(sentence(describePause(pause, times)), `The pause started ${times.at(pause.sinceMs)}.`)}
        </p>
      )}
    </ConfirmDialog>
  );
}

export function EditLimitsButton({ queue, variant }: ButtonProps): VNode | null {
  if (queue.isShared) return null;
  return (
    <DialogButton variant={variant} renderDialog={(close) => <EditLimitsDialog queue={queue} close={close} />}>
      Edit limits…
    </DialogButton>
  );
}

function EditLimitsDialog({ queue, close }: QueueProps & DialogProps): VNode {
  const { name, declared, override, sharedSlots } = queue;
  const [edits, setEdits] = useState<LimitEdits>({});

  return (
    <ConfirmDialog
      title={`Edit limits for ${shortId(name)}`}
      description="Changes apply right away and override your code, even after a deploy. Running jobs aren't stopped. Leave a field blank to use the value in code."
      confirmLabel="Save limits"
      close={close}
      onConfirm={() => saveLimits({ queue: name }, edits)}
    >
      <LimitFields
        names={limitNames}
        defaultsLabel="In code"
        defaults={declared}
        overrides={override?.limits}
        edits={edits}
        onEdit={setEdits}
      />
      {sharedSlots !== undefined && <p class="box soft">{describeSharedSlots(queue, sharedSlots)}</p>}
    </ConfirmDialog>
  );
}
