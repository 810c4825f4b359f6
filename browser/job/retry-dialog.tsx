/** Asks what a retry does with a job's steps or cursor: resume, go back to a step, or start over. */

import type { VNode } from "preact";
import { useId, useMemo, useState } from "preact/hooks";
import type { JobDetails } from "../../src/contract/results/job-views.ts";
import {
  childrenTerm,
  describeUnwantedChild,
  retriedCallOf,
  retryAnyway,
  warnOfFailedChildren,
  warnOfOldPayloads,
} from "../../src/contract/text/children-text.ts";
import { describeJobResult } from "../../src/contract/text/job-text.ts";
import { describeReplayedFailure, describeRestart, progressOf } from "../../src/contract/text/step-text.ts";
import type { RestartOptions } from "../../src/core/model/runs/restart.ts";
import { shortId, withoutBidiControls } from "../../src/text/prose.ts";
import { ConfirmDialog, type DialogProps } from "../actions.tsx";
import type { WithChildren } from "../components.tsx";
import { callApi, newRequestId } from "../connection.ts";
import { StartNote, usePreview } from "../queues/job-actions.tsx";
import { jobHref, searchHref } from "../route.ts";

type Choice = "resume" | "from" | "startOver";

/** Retries a job that has progress or a parent. */
export function RetryDialog(
  props: DialogProps & { readonly details: JobDetails; readonly onResult: (message: string) => void },
): VNode {
  const { job, version } = props.details;
  const { id, queue, state } = job;
  const { restart, fields } = useRestart(props.details, "retry");
  const requestId = useMemo(newRequestId, [JSON.stringify(restart)]);

  const retry = async (): Promise<void> => {
    const input = { ids: [id], state: [state], version, ...restart, requestId };
    const result = await callApi("job.change", { action: "retry", ...input });
    const message = describeJobResult("retry", state, id, result);
    if (result.changedCount === 0) throw new Error(message);
    props.onResult(message);
  };

  return (
    <ConfirmDialog
      title={`Retry ${shortId(id)}?`}
      description="It gets a fresh set of attempts."
      confirmLabel="Retry job"
      isDisabled={restart === undefined}
      close={props.close}
      onConfirm={retry}
    >
      {fields}
      {queue !== undefined && <StartNote queue={queue} action="retry" />}
    </ConfirmDialog>
  );
}

/**
 * Returns the fields, and the options that they select, which are undefined until the user has chosen. Only a retry that
 * can resume has a default, and no step ever is one, since Kron can't know which steps used the old payload, or which ones
 * were undone.
 */
export function useRestart(
  details: JobDetails,
  purpose: "retry" | "edit",
): { readonly restart: RestartOptions | undefined; readonly fields: VNode | undefined } {
  const { job } = details;
  const progress = progressOf(details);
  const hasChoices = (progress ?? job.parentId) !== undefined;
  const { preview } = usePreview(
    "retry",
    hasChoices ? { queue: job.queue, state: job.state, ids: [job.id] } : undefined,
  );
  const name = useId();
  const [picked, setPicked] = useState<Choice>();
  const [from, setFrom] = useState<string>();

  const needs = preview?.choiceItems[0]?.details?.needs;
  const isUnwantedChild = needs === "keepProgress";
  if (progress === undefined && !isUnwantedChild) return { restart: {}, fields: undefined };

  const { timerId, parentId, error } = job;
  const { restartPoints = [], failedCalls } = progress ?? {};
  const warning = warnOfFailedChildren(failedCalls);
  const oldChildren = purpose === "edit" ? retriedCallOf(progress) : undefined;
  const canResume = needs !== "restart";
  const isPlain = purpose === "retry" && !isUnwantedChild;
  const wanted = picked ?? (isPlain && !warning ? "resume" : undefined);
  const choice = wanted === "resume" && !canResume ? undefined : wanted;
  const options: Record<Choice, RestartOptions> = {
    resume: isPlain ? {} : { keepProgress: true },
    from: { from },
    startOver: { startOver: true },
  };

  const radio = (value: Choice) => ({
    name,
    isChecked: choice === value,
    description:
      value === "from" && from === undefined
        ? "Runs that step again, and whatever began after it."
        : describeRestart(progress ?? {}, options[value]),
    onPick: () => setPicked(value),
  });
  const pickStep = (step: string): void => {
    setFrom(step);
    setPicked("from");
  };

  const fields = (
    <fieldset class="restart-choices">
      <legend>{progress ? "Where should it start?" : "Should it run without its parent?"}</legend>
      {isUnwantedChild && parentId !== undefined && (
        <p class="box anywhere" role="status">
          <span class="warn">{describeUnwantedChild(parentId)}</span> <a href={jobHref(parentId)}>View the parent</a>
        </p>
      )}
      {purpose === "edit" && progress && <p class="soft">Anything that it skips was done with the old payload.</p>}
      {oldChildren !== undefined && (
        <p class="box anywhere" role="status">
          <span class="warn">{warnOfOldPayloads(oldChildren.name)}</span>{" "}
          <a href={searchHref(childrenTerm(oldChildren.children), "is:dead")}>View the failed children</a>
        </p>
      )}
      {warning && canResume && (
        <p class="box warn" role="status">
          {warning}
        </p>
      )}
      {canResume ? (
        <Radio {...radio("resume")} label="Resume" {...(isUnwantedChild && retryAnyway)} />
      ) : (
        <p class="box warn" role="status">
          {warning || describeReplayedFailure(error?.step)}
        </p>
      )}
      {restartPoints.length > 0 && (
        <Radio {...radio("from")} label="From a step">
          <select aria-label="Step" value={from ?? ""} onChange={({ currentTarget }) => pickStep(currentTarget.value)}>
            <option value="" disabled>
              Choose a step
            </option>
            {restartPoints.map((step) => (
              <option key={step} value={step}>
                {withoutBidiControls(step)}
                {step === error?.step && " (failed)"}
              </option>
            ))}
          </select>
        </Radio>
      )}
      {/* The ID of a timer's job is made from its key, so it can't get a new one. */}
      {timerId === undefined && progress && <Radio {...radio("startOver")} label="Start over" />}
    </fieldset>
  );
  const isIncomplete = choice === undefined || (choice === "from" && from === undefined);
  return { restart: isIncomplete ? undefined : options[choice], fields };
}

function Radio(
  props: WithChildren & {
    readonly name: string;
    readonly label: string;
    readonly description: string;
    readonly isChecked: boolean;
    readonly onPick: () => void;
  },
): VNode {
  const { name, label, description, isChecked, onPick, children } = props;
  const descriptionId = useId();
  return (
    <div>
      <label>
        <input type="radio" name={name} checked={isChecked} aria-describedby={descriptionId} onChange={onPick} />
        {label}
      </label>
      {children}
      <p id={descriptionId} class="soft anywhere">
        {description}
      </p>
    </div>
  );
}
