/** The "Pause all" banner, and the pause and resume dialogs. Both get their counts from a dry run. */

import type { VNode } from "preact";
import { useState } from "preact/hooks";
import type { PauseResult } from "../src/contract/results/results.ts";
import { otherLimitsApply } from "../src/contract/text/queue-text.ts";
import type { Pause } from "../src/core/state/queues/pauses.ts";
import { dayMs, hourMs, minuteMs } from "../src/core/time/units.ts";
import { formatCount, pluralize } from "../src/text/format.ts";
import { bidiIsolate, sentence, sentences, shortId } from "../src/text/prose.ts";
import { ConfirmDialog, DialogButton, type DialogProps } from "./actions.tsx";
import { bindText, formatApiError } from "./components.tsx";
import { callApi, currentTenant } from "./connection.ts";
import { type Live, useLive, usePageState } from "./live.ts";
import type { TimeFormatter } from "./text.ts";

/** Shown on every screen while everything is paused. */
export function PauseBanner({ pause }: { readonly pause: Pause }): VNode {
  const { times } = usePageState();
  const { tenant, untilMs, reason, sinceMs } = pause;
  const scope = tenant === null ? "Everything" : `Tenant ${bidiIsolate(tenant)}`;
  return (
    <div class="banner">
      <p>
        <strong>{`${scope} is paused${untilMs === undefined ? "" : ` until ${times.when(untilMs)}`}.`}</strong>{" "}
        {sentences(sentence(reason && `Reason: ${bidiIsolate(reason)}`), `Paused ${times.at(sinceMs)}.`)}
      </p>
      {tenant === currentTenant() && (
        <DialogButton renderDialog={(close) => <ResumeAllDialog close={close} />}>Resume…</DialogButton>
      )}
    </div>
  );
}

/** Prompts for a reason and an end time. */
export function PauseAllDialog({ close }: DialogProps): VNode {
  const { times } = usePageState();
  const { reason, untilMs, fields } = usePauseFields();
  const end = untilMs === undefined ? {} : { until: untilMs };
  const preview = useLive(String(untilMs), () => callApi("all.pause", { ...end, dryRun: true }));
  const { runningCount = 0 } = preview.value ?? {};

  // The count includes runs that are already due. With no end time, the server looks an hour ahead.
  const describeDue = ({ asOfMs, dueCount }: PauseResult): string =>
    `${pluralize(dueCount, "run")} will be due ${untilMs === undefined ? "within an hour" : `by ${times.when(asOfMs)}`}.`;
  const description = sentences(
    "Nothing new will start while paused.",
    currentTenant() !== null && "Other tenants aren't affected.",
    runningCount > 0 && `${pluralize(runningCount, "active run")} will finish.`,
  );

  return (
    <ConfirmDialog
      title={`Pause ${describeScope()}?`}
      description={description}
      confirmLabel="Pause all"
      close={close}
      onConfirm={() => callApi("all.pause", { ...end, reason })}
    >
      {fields}
      <p class="box soft" role="status">
        {describePreview(preview.key === String(untilMs) ? preview : { error: preview.error }, describeDue)}
      </p>
    </ConfirmDialog>
  );
}

/** The form fields for a pause's reason and end time, and their values. */
export function usePauseFields(): {
  readonly reason: string;
  readonly untilMs: number | undefined;
  readonly fields: VNode;
} {
  const { times } = usePageState();
  const [endTimes] = useState(() => pauseEndChoices(times));
  const [untilMs, setUntilMs] = useState(endTimes[0]);
  const [reason, setReason] = useState("");

  const fields = (
    <>
      <label class="field">
        <span>Reason (visible to everyone)</span>
        <input type="text" required maxLength={200} {...bindText(reason, setReason)} />
      </label>
      <fieldset>
        <legend>Duration</legend>
        <div class="options">
          {endTimes.map((endMs) => (
            <label key={endMs}>
              <input type="radio" name="until" checked={endMs === untilMs} onChange={() => setUntilMs(endMs)} />
              <span>{endMs === undefined ? "Until resumed" : `Until ${times.when(endMs)}`}</span>
            </label>
          ))}
        </div>
      </fieldset>
    </>
  );

  return { reason, untilMs, fields };
}

function ResumeAllDialog({ close }: DialogProps): VNode {
  const preview = useLive("", () => callApi("all.resume", { dryRun: true }));
  const describeDue = ({ dueCount }: PauseResult): string => `${pluralize(dueCount, "run is", "runs are")} due.`;
  return (
    <ConfirmDialog
      title={`Resume ${describeScope()}?`}
      description={sentences(describePreview(preview, describeDue), otherLimitsApply)}
      confirmLabel="Resume"
      close={close}
      onConfirm={() => callApi("all.resume", {})}
    />
  );
}

function describeScope(): string {
  const tenant = currentTenant();
  return tenant === null ? "everything" : shortId(tenant);
}

function describePreview({ value, error }: Live<PauseResult>, describeDue: (result: PauseResult) => string): string {
  if (error !== undefined) return formatApiError(error.apiError);
  if (value === undefined) return "Calculating…";
  return sentences(describeDue(value), value.missedCount > 0 && `${formatCount(value.missedCount)} will be missed.`);
}

/** Returns the end times to offer: in one hour, in two hours, the first 08:00 at least three hours away, and none. */
function pauseEndChoices(times: TimeFormatter): readonly (number | undefined)[] {
  const minuteAtMs = Math.floor(times.nowMs / minuteMs) * minuteMs;
  const localMs = Math.ceil((times.localMs(minuteAtMs + 3 * hourMs) - 8 * hourMs) / dayMs) * dayMs + 8 * hourMs;
  const morningMs = localMs - times.zone.offsetMs(localMs - times.zone.offsetMs(minuteAtMs));
  return [minuteAtMs + hourMs, minuteAtMs + 2 * hourMs, morningMs, undefined];
}
