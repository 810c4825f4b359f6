/** Sends a job the signal that it's waiting for. */

import type { VNode } from "preact";
import { useMemo, useState } from "preact/hooks";
import type { JobDetails } from "../../src/contract/results/job-views.ts";
import { confirmSignal, describeSignalResult } from "../../src/contract/text/step-text.ts";
import { parseExactJson } from "../../src/primitives/exact-json.ts";
import { ConfirmDialog, type DialogProps } from "../actions.tsx";
import { bindText } from "../components.tsx";
import { callApi, newRequestId } from "../connection.ts";

/** Like an edited payload, the value is tagged JSON. */
export function SignalDialog(
  props: DialogProps & {
    readonly details: JobDetails;
    readonly name: string;
    readonly onResult: (message: string) => void;
  },
): VNode {
  const { details, name, onResult, close } = props;
  const {
    job: { id },
    version,
  } = details;
  const [text, setText] = useState("true");
  // After a lost response, resubmitting gets the first answer, even if the job has since finished.
  const requestId = useMemo(newRequestId, [text]);

  const send = async (): Promise<void> => {
    const result = await callApi("job.signal", { id, name, value: parseExactJson(text), version, requestId });
    onResult(describeSignalResult(name, result));
  };

  return (
    <ConfirmDialog {...confirmSignal(id, name)} close={close} onConfirm={send}>
      <label class="field">
        <span>Value (JSON)</span>
        <textarea rows={4} required spellcheck={false} {...bindText(text, setText)} />
      </label>
    </ConfirmDialog>
  );
}
