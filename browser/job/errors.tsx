/** A run's errors, with the latest one's stack trace. */

import type { VNode } from "preact";
import { useState } from "preact/hooks";
import type { JobRow } from "../../src/contract/results/job-views.ts";
import { summarizeError } from "../../src/contract/text/step-text.ts";
import { fingerprintOf, fingerprintTerm } from "../../src/core/model/runs/error-fingerprint.ts";
import type { AttemptView, ErrorInfo } from "../../src/core/views/views.ts";
import { formatIndentedJson, pluralize } from "../../src/text/format.ts";
import { bidiIsolate, capitalize, sentence, withoutBidiControls } from "../../src/text/prose.ts";
import { Code, type WithChildren } from "../components.tsx";
import { queueHref } from "../route.ts";

/**
 * Shows the last error with its stack trace, plus any earlier errors with a different message or step. `children` extend the
 * summary line.
 */
export function Errors({
  failures,
  hasRecovered,
  isRetrying,
  children,
}: WithChildren & {
  readonly isRetrying: boolean;
  readonly failures: readonly AttemptView[];
  readonly hasRecovered: boolean;
}): VNode | null {
  const last = failures.at(-1);
  if (last === undefined) return null;

  const { error, attempt } = last;
  const { noRetry: _, ...details } = error.details ?? {};
  const others = failures.filter((other) => other.error.message !== error.message || other.error.step !== error.step);
  const all = hasRecovered || attempt > failures.length ? "" : "all ";
  const attemptLabel =
    others.length === 0 && failures.length > 1
      ? `same error on ${all}${failures.length} attempts`
      : `attempt ${attempt}`;

  return (
    <section aria-label="Error">
      <div
        class={`error ${hasRecovered ? "past" : ""} ${isRetrying ? "retrying" : ""} ${error.message.length > 200 ? "long" : ""}`}
      >
        <strong dir="auto">{withoutBidiControls(error.message.trim() || error.name)}</strong>
        <p class="soft">
          {error.step !== undefined && <span class="anywhere">In step "{bidiIsolate(error.step)}". </span>}
          {sentence(
            error.name !== "Error" && bidiIsolate(error.name),
            !error.message.includes(error.code ?? "") && bidiIsolate(error.code ?? ""),
          ).replace(/\.$/, ". ")}
          {capitalize(attemptLabel)}. {children}
        </p>
      </div>
      <Stack error={error} />
      {Object.keys(details).length > 0 && (
        <div class="below">
          <Code wraps>{formatIndentedJson(details)}</Code>
        </div>
      )}
      {others.length > 0 && (
        <ul class="lines below" aria-label="Other errors">
          {others.map((other) => (
            <li key={other.attempt}>
              <span class="faint nowrap">Attempt {other.attempt}</span>
              <span class="rest clamped" dir="auto">
                {withoutBidiControls(summarizeError(other.error))}
              </span>
            </li>
          ))}
        </ul>
      )}
    </section>
  );
}

/** Shows only the app's own stack frames at first, with a button to expand the rest. */
function Stack({ error }: { readonly error: ErrorInfo }): VNode | null {
  const [isExpanded, setExpanded] = useState(false);
  const lines = (error.stack ?? "")
    .split("\n")
    .filter((line) => /^\s+at /.test(line))
    .map((line) => line.trim().replace("file://", ""));
  const appFrames = lines.filter((line) => !/node_modules|\bnode:|<anonymous>\)$/.test(line));
  if (lines.length === 0) return null;

  const shown = isExpanded || appFrames.length === 0 ? lines : appFrames;
  return (
    <div class="below">
      <Code>
        {shown.join("\n")}
        {shown.length < lines.length && (
          <button type="button" class="inline" onClick={() => setExpanded(true)}>
            {pluralize(lines.length - shown.length, "more frame")} in Node.js and libraries
          </button>
        )}
      </Code>
    </div>
  );
}

export function SameErrorLink({ job: { queue, state, error } }: { readonly job: JobRow }): VNode | null {
  if (queue === undefined || error === undefined) return null;
  const q = fingerprintTerm(fingerprintOf([error.name, error.message, null, error.code ?? null]));
  return <a href={queueHref(queue, { state, q })}>View {state} jobs with similar errors</a>;
}
