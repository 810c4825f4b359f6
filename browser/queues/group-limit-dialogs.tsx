/** The buttons and dialogs that set and remove one group's own limits. */

import type { VNode } from "preact";
import { useState } from "preact/hooks";
import type { QueueView } from "../../src/contract/schemas/queue-schemas.ts";
import { formatGroup, formatGroupLimits } from "../../src/contract/text/queue-text.ts";
import { shortId } from "../../src/text/prose.ts";
import { ConfirmButton, ConfirmDialog, DialogButton, type DialogProps } from "../actions.tsx";
import { callApi } from "../connection.ts";
import { useLive } from "../live.ts";
import { GroupField } from "./group-field.tsx";
import { type LimitEdits, LimitFields, saveLimits } from "./limit-fields.tsx";

interface GroupProps {
  readonly queue: QueueView;
  readonly group?: string;
}

/** Without `group`, the dialog asks for one, which is how you reach a group that isn't listed. */
export function GroupLimitsButton(props: GroupProps): VNode | null {
  if (props.queue.isShared) return null;
  return (
    <DialogButton variant="text" renderDialog={(close) => <GroupLimitsDialog {...props} close={close} />}>
      {props.group === undefined ? "Set a group's limits…" : "Edit…"}
    </DialogButton>
  );
}

export function RemoveGroupLimitsButton({ queue, group }: Required<GroupProps>): VNode {
  const limits = { groupConcurrency: null, groupRate: null };
  return (
    <ConfirmButton
      variant="text"
      title={`Remove the limits for group ${shortId(formatGroup(group))}?`}
      description={`It will go back to the queue's limits per group: ${formatGroupLimits(queue.limits) || "none"}.`}
      confirmLabel="Remove limits"
      onConfirm={() => callApi("queue.update", { queue: queue.name, group, limits })}
    >
      Remove…
    </ConfirmButton>
  );
}

function GroupLimitsDialog({ queue, group: fixedGroup, close }: GroupProps & DialogProps): VNode {
  const { name, limits } = queue;
  const [group, setGroup] = useState(fixedGroup ?? "");
  const [edits, setEdits] = useState<LimitEdits>({});
  const view = useLive(group || undefined, () => callApi("queue.get", { queue: name, group })).value ?? queue;

  return (
    <ConfirmDialog
      title={fixedGroup === undefined ? "Set a group's limits" : `Edit limits for group ${shortId(formatGroup(group))}`}
      description="Changes apply right away, including to its waiting jobs. Leave a field blank to use the queue's limit."
      confirmLabel="Save limits"
      close={close}
      onConfirm={() => saveLimits({ queue: name, group }, edits)}
    >
      {fixedGroup === undefined && <GroupField queue={name} group={group} onChange={setGroup} />}
      <LimitFields
        names={limits.ordered ? ["groupRate"] : ["groupConcurrency", "groupRate"]}
        defaultsLabel="Queue"
        defaults={limits}
        overrides={view.groupLimits?.find((each) => each.group === group)?.limits}
        edits={edits}
        onEdit={setEdits}
      />
    </ConfirmDialog>
  );
}
