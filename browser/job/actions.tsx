/** The buttons on a job's page. A dialog describes and acts on the job as it was when the dialog opened. */

import type { VNode } from "preact";
import { useState } from "preact/hooks";
import type { JobDetails, JobView } from "../../src/contract/results/job-views.ts";
import { describeChange } from "../../src/contract/text/history-text.ts";
import {
  actionsFor,
  appliesTo,
  canCopy,
  canEditAndRun,
  confirmCopy,
  describeJobResult,
  type JobAction,
  jobActions,
  needsConfirmation,
  primaryActionFor,
} from "../../src/contract/text/job-text.ts";
import { awaitedSignalOf, progressOf } from "../../src/contract/text/step-text.ts";
import { sentence, sentences } from "../../src/text/prose.ts";
import { ActionButton, ChangedSince, ConfirmDialog, type DialogProps } from "../actions.tsx";
import { formatApiError } from "../components.tsx";
import { callApi, newRequestId, toApiError } from "../connection.ts";
import { refreshAfter, usePageState } from "../live.ts";
import { changeJobs, JobActionDialog } from "../queues/job-actions.tsx";
import { RemoveDialog } from "../queues/remove-dialog.tsx";
import { href, jobHref, queueHref } from "../route.ts";
import { EditDialog } from "./edit-dialog.tsx";
import { RetryDialog } from "./retry-dialog.tsx";
import { SignalDialog } from "./signal-dialog.tsx";

interface ActionProps {
  readonly details: JobDetails;
  readonly onResult: (message: VNode | string) => void;
}

type RenderDialog = (props: DialogProps & Pick<ActionProps, "onResult">) => VNode;

export function Actions({
  details,
  changes = [],
  onResult,
}: ActionProps & { readonly changes: JobView["changes"] }): VNode {
  const { job, version } = details;
  const { id, queue, state } = job;
  const { times } = usePageState();
  const [isBusy, setBusy] = useState(false);
  // It lives here rather than in its button, which disappears if the job's state changes.
  const [dialog, setDialog] = useState<{ readonly render: RenderDialog; readonly seen?: JobDetails }>();
  const open = (render: RenderDialog): void => setDialog({ render, seen: details });
  const close = (): void => setDialog(undefined);
  const signal = awaitedSignalOf(job);

  const finish = (message: VNode | string): void => {
    close();
    setBusy(false);
    onResult(message);
  };

  const start = (action: JobAction): void => {
    const selection = { queue, state, ids: [id], rows: [job], version };

    if (action === "retry" && (progressOf(details) ?? job.parentId) !== undefined) {
      open((props) => <RetryDialog details={details} {...props} />);
    } else if (needsConfirmation(job, action)) {
      open((props) => <JobActionDialog action={action} selection={selection} {...props} />);
    } else {
      setBusy(true);
      refreshAfter(changeJobs(action, selection, { timezone: times.zone.name, requestId: newRequestId() })).then(
        (result) => finish(describeJobResult(action, state, id, result)),
        (error: unknown) => finish(<span class="bad">{formatApiError(toApiError(error))}</span>),
      );
    }
  };

  const edit: RenderDialog = (props) => (
    <EditDialog details={details} close={props.close} onRun={() => props.onResult("Queued with the new payload.")} />
  );

  const { seen = details } = dialog ?? {};
  const laterChanges = changes.filter(({ atMs }) => atMs > seen.asOfMs);
  const changedSince =
    seen.version === version
      ? undefined
      : sentences(...laterChanges.map((change) => sentence(`${describeChange(change)} (${times.when(change.atMs)})`)));

  // The job's page goes with it.
  const leave = (): void => {
    location.hash = queue === undefined ? href("jobs", { state }) : queueHref(queue, { state });
  };
  const remove: RenderDialog = (props) => <RemoveDialog filter={{ ids: [id] }} close={props.close} onResult={leave} />;

  return (
    <div class="actions">
      <ActionButton variant="bare" onClick={() => setDialog({ render: remove })}>
        Remove…
      </ActionButton>
      {canEditAndRun(job) && <ActionButton onClick={() => open(edit)}>Edit payload and run…</ActionButton>}
      {actionsFor(state, [job])
        .filter((action) => appliesTo(job, action))
        .map((action) => {
          const { label } = jobActions[action];
          return (
            <ActionButton
              key={action}
              variant={action === primaryActionFor(state, [job]) && signal === undefined ? "main" : undefined}
              isBusy={isBusy}
              onClick={() => start(action)}
            >
              {`${label}${action === "cancel" ? " job" : ""}${needsConfirmation(job, action) ? "…" : ""}`}
            </ActionButton>
          );
        })}
      {signal !== undefined && (
        <ActionButton
          variant="main"
          onClick={() => open((props) => <SignalDialog details={details} name={signal} {...props} />)}
        >
          Send signal…
        </ActionButton>
      )}
      {canCopy(job) && (
        <ActionButton onClick={() => open((props) => <CopyDialog details={details} {...props} />)}>
          Enqueue a copy…
        </ActionButton>
      )}
      <ChangedSince.Provider value={changedSince}>{dialog?.render({ close, onResult: finish })}</ChangedSince.Provider>
    </div>
  );
}

function CopyDialog({ details, onResult, close }: ActionProps & DialogProps): VNode {
  const { id, task } = details.job;
  const [copyId] = useState(() => `${task?.slice(0, 100)}:copy:${newRequestId()}`);
  const copy = async (): Promise<void> => {
    const created = await callApi("job.copy", { id, copyId, version: details.version });
    onResult(
      <>
        Enqueued <a href={jobHref(created.id)}>a copy</a>.
      </>,
    );
  };
  return <ConfirmDialog {...confirmCopy(id)} close={close} onConfirm={copy} />;
}
