/** Runs a job again with an edited payload. */

import type { VNode } from "preact";
import { useMemo, useState } from "preact/hooks";
import type { JobDetails } from "../../src/contract/results/job-views.ts";
import { parseExactJson } from "../../src/primitives/exact-json.ts";
import { formatIndentedJson } from "../../src/text/format.ts";
import { sentences } from "../../src/text/prose.ts";
import { ConfirmDialog, type DialogProps } from "../actions.tsx";
import { bindText } from "../components.tsx";
import { callApi, newRequestId } from "../connection.ts";
import { useRestart } from "./retry-dialog.tsx";

/** The text is tagged JSON, so dates, bigints, and bytes keep their types. */
export function EditDialog(props: DialogProps & { readonly details: JobDetails; readonly onRun: () => void }): VNode {
  const { details, onRun, close } = props;
  const { job, version } = details;
  const { id, timerId } = job;
  const { restart, fields } = useRestart(details, "edit");
  const [text, setText] = useState(details.payload === undefined ? "" : formatIndentedJson(details.payload));
  const [group, setGroup] = useState(job.group ?? "");
  const [cost, setCost] = useState(String(job.cost ?? ""));
  // Either may have come from the old payload, so the engine wants them along with the new one.
  const hasGroup = job.group !== undefined;
  const hasCost = job.cost !== undefined;
  const needsPayload = details.payload !== undefined || timerId !== undefined;
  // Resubmitting the same payload after a lost response must not start a second run.
  const requestId = useMemo(newRequestId, [text, group, cost, JSON.stringify(restart)]);

  const submit = async (): Promise<void> => {
    const isBlank = text.trim() === "";
    // Kron would take a missing payload to mean the old one.
    if (isBlank && needsPayload) throw new SyntaxError("Enter a payload, or null for none");

    const payload: unknown = isBlank ? undefined : parseExactJson(text);
    const options = { payload, ...(hasGroup && { group }), ...(hasCost && { cost: Number(cost) }) };
    await callApi("job.update", { id, options, ...restart, andRetry: true, version, requestId });
    onRun();
  };

  return (
    <ConfirmDialog
      title="Edit payload and run"
      description={sentences(
        "This replaces the job's payload and retries it.",
        timerId !== undefined && "Its timer isn't changed.",
      )}
      confirmLabel="Run"
      isDisabled={restart === undefined}
      close={close}
      onConfirm={submit}
    >
      <label class="field">
        <span>Payload (JSON)</span>
        <textarea
          rows={fields === undefined ? 8 : 5}
          required={needsPayload}
          spellcheck={false}
          {...bindText(text, setText)}
        />
      </label>
      {hasGroup && (
        <label class="field">
          <span>Group</span>
          <input required spellcheck={false} {...bindText(group, setGroup)} />
        </label>
      )}
      {hasCost && (
        <label class="field">
          <span>Cost</span>
          <input type="number" required min={0} step="any" {...bindText(cost, setCost)} />
        </label>
      )}
      {fields}
    </ConfirmDialog>
  );
}
