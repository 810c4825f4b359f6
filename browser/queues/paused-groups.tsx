/** A queue's paused groups, and the dialogs that pause and resume one. */

import type { VNode } from "preact";
import { useState } from "preact/hooks";
import type { QueueView } from "../../src/contract/schemas/queue-schemas.ts";
import { describePause } from "../../src/contract/text/job-text.ts";
import { formatGroup, otherLimitsApply, pausingPartText } from "../../src/contract/text/queue-text.ts";
import { formatCount } from "../../src/text/format.ts";
import { shortId } from "../../src/text/prose.ts";
import { ConfirmDialog, DialogButton, type DialogProps } from "../actions.tsx";
import { ExpandableLines, Section } from "../components.tsx";
import { ApiError, callApi } from "../connection.ts";
import { usePageState } from "../live.ts";
import { usePauseFields } from "../pause-all.tsx";
import { queueHref, searchTerm } from "../route.ts";
import { GroupField } from "./group-field.tsx";
import { pauseQueue } from "./pause-queue.ts";

export function PausedGroups({ queue }: { readonly queue: QueueView }): VNode | null {
  const { times, session } = usePageState();
  const { name, pausedGroups = [], pausedGroupCount = 0 } = queue;
  const hasUnlisted = pausedGroupCount > pausedGroups.length;
  if (pausedGroupCount === 0 && !session.canChange) return null;

  return (
    <Section name="Paused groups" note={hasUnlisted && `${pausedGroups.length} of ${formatCount(pausedGroupCount)}`}>
      <ExpandableLines>
        {pausedGroups.map((pause) => {
          const { group, tenant } = pause;
          const jobsHref = queueHref(name, {
            state: "waiting",
            q: searchTerm("group", group),
            tenant: tenant ?? undefined,
          });
          return (
            <li key={`${tenant} ${group}`}>
              <span class="rest">
                <a class="link" href={jobsHref}>
                  {formatGroup(group)}
                </a>
                <br />
                <span class="soft">{describePause(pause, times)}</span>
              </span>
              <span class="end soft">
                {tenant === queue.tenant ? <ResumeButton queue={name} group={group} /> : `Tenant ${tenant}`}
              </span>
            </li>
          );
        })}
      </ExpandableLines>
      <div class="actions">
        <DialogButton variant="text" renderDialog={(close) => <PauseDialog queue={name} close={close} />}>
          Pause a group…
        </DialogButton>
        {hasUnlisted && <ResumeButton queue={name} />}
      </div>
    </Section>
  );
}

interface GroupProps {
  readonly queue: string;
  /** Without it, the dialog asks for one. */
  readonly group?: string;
}

/** Pauses one group, or resumes it if it has a pause of its own. */
export function GroupPauseButton({ queue, group }: { readonly queue: QueueView; readonly group: string }): VNode {
  const isPaused = queue.pausedGroups?.some((pause) => pause.group === group && pause.tenant === queue.tenant);
  const Dialog = isPaused ? ResumeDialog : PauseDialog;
  return (
    <DialogButton key={isPaused} renderDialog={(close) => <Dialog queue={queue.name} group={group} close={close} />}>
      {isPaused ? "Resume group…" : "Pause group…"}
    </DialogButton>
  );
}

function PauseDialog({ queue, group: suggestedGroup = "", close }: GroupProps & DialogProps): VNode {
  const [group, setGroup] = useState(suggestedGroup);
  const { times } = usePageState();
  const { reason, untilMs, fields } = usePauseFields();

  return (
    <ConfirmDialog
      title="Pause a group"
      description={pausingPartText}
      confirmLabel="Pause group"
      close={close}
      onConfirm={() => pauseQueue({ queue, group, reason, until: untilMs }, times)}
    >
      <GroupField queue={queue} group={group} onChange={setGroup} />
      {fields}
    </ConfirmDialog>
  );
}

function ResumeButton(props: GroupProps): VNode {
  return (
    <DialogButton variant="text" renderDialog={(close) => <ResumeDialog {...props} close={close} />}>
      {props.group === undefined ? "Resume a group…" : "Resume…"}
    </DialogButton>
  );
}

function ResumeDialog({ queue, group: fixedGroup, close }: GroupProps & DialogProps): VNode {
  const [group, setGroup] = useState(fixedGroup ?? "");
  const resume = async (): Promise<void> => {
    if ((await callApi("queue.resume", { queue, group })).changed) return;
    throw new ApiError({ error: { code: "KRON_CONFLICT", message: `Group "${group}" has no pause to end here` } });
  };

  return (
    <ConfirmDialog
      title={fixedGroup === undefined ? "Resume a group" : `Resume group ${shortId(formatGroup(group))}?`}
      description={otherLimitsApply}
      confirmLabel="Resume group"
      close={close}
      onConfirm={resume}
    >
      {fixedGroup === undefined && <GroupField queue={queue} group={group} onChange={setGroup} />}
    </ConfirmDialog>
  );
}
