/** The dialog that removes jobs. It lists what the engine would remove and skip, and removes just that. */

import type { VNode } from "preact";
import { useEffect, useState } from "preact/hooks";
import type { PreviewedJob, RemovalPreview } from "../../src/contract/results/removal-preview.ts";
import {
  confirmedFilter,
  describeGrowth,
  describeRemoval,
  describeSkippedRemovals,
  erasureText,
  type RemovalFilter,
  removalChange,
  removalTitle,
  removalWarnings,
} from "../../src/contract/text/removal-text.ts";
import { formatCount, pluralize } from "../../src/text/format.ts";
import { sentence, shortId, withoutBidiControls } from "../../src/text/prose.ts";
import { ConfirmDialog, type DialogProps } from "../actions.tsx";
import { bindText, DescriptionList, formatApiError } from "../components.tsx";
import { callApi, newRequestId, toApiError } from "../connection.ts";
import { usePageState } from "../live.ts";
import { jobHref } from "../route.ts";

interface RemoveProps extends DialogProps {
  readonly filter: RemovalFilter;
  /** What else to say about the filter. */
  readonly caveat?: string | undefined;
  readonly onResult: (message: string) => void;
}

/** The engine's answer to one filter. Confirming it again after an error is the same request. */
interface Answer {
  readonly filter: RemovalFilter;
  readonly requestId: string;
  readonly preview?: RemovalPreview;
  readonly error?: string;
}

export function RemoveDialog({ caveat, close, onResult, ...props }: RemoveProps): VNode {
  const timezone = usePageState().times.zone.name;
  const [filter, setFilter] = useState<RemovalFilter>({ ...props.filter, timezone });
  const [kept, setKept] = useState<readonly PreviewedJob[]>([]);
  const [typed, setTyped] = useState("");
  const answer = useRemovalPreview(filter);
  const { preview } = answer ?? {};
  const { count = 0, jobs = [] } = preview ?? {};

  const toggle = (job: PreviewedJob): void => {
    const next = kept.includes(job) ? kept.filter((other) => other !== job) : [...kept, job];
    const exceptIds = [...(props.filter.exceptIds ?? []), ...next.map(({ id }) => id)];
    setKept(next);
    setFilter({ ...filter, exceptIds, asOf: preview?.asOfMs });
  };

  const askAgain = (reason: string): never => {
    setFilter({ ...filter, asOf: undefined });
    throw new Error(reason);
  };

  const confirm = async (): Promise<void> => {
    if (answer === undefined || preview === undefined) return;

    const confirmed = confirmedFilter(filter, preview);
    const refusal = describeGrowth(preview, await callApi("job.removal", confirmed));
    if (refusal !== undefined) return askAgain(refusal);

    const change = removalChange(confirmed);
    const result = await callApi("job.change", { ...change, requestId: answer.requestId });
    const message = describeRemoval(change, preview, result);
    return result.changedCount > 0 ? onResult(message) : askAgain(message);
  };

  const needsTyping = jobs.length < count;
  const pendingTitle = answer?.error === undefined ? "Finding jobs…" : "Couldn't find the jobs";
  const rows = [...jobs.filter(({ id }) => !kept.some((job) => job.id === id)), ...kept];

  return (
    <ConfirmDialog
      title={preview === undefined ? pendingTitle : removalTitle(preview)}
      description={answer?.error ?? (count > 0 && erasureText)}
      confirmLabel={count === 0 ? "Remove" : `Remove ${pluralize(count, "job")}`}
      isDisabled={answer?.filter !== filter || count === 0 || (needsTyping && typed !== String(count))}
      close={close}
      onConfirm={confirm}
    >
      {filter.ids === undefined && (
        <DescriptionList
          items={[
            ["Queue", filter.queue],
            ["State", filter.state?.join(", ")],
            ["Filter", filter.query && <code>{filter.query}</code>],
          ]}
        />
      )}
      {rows.length > 0 && <JobRows rows={rows} kept={kept} toggle={filter.ids === undefined ? toggle : undefined} />}
      {caveat !== undefined && <p class="soft">{caveat}</p>}
      {preview !== undefined && <Consequences preview={preview} />}
      {needsTyping && (
        <label class="field">
          <span>
            {formatCount(count - jobs.length)} of them aren't listed. Type {count} to confirm
          </span>
          <input autocomplete="off" {...bindText(typed, setTyped)} />
        </label>
      )}
    </ConfirmDialog>
  );
}

/** Keeps the previous answer until there's one for `filter`. */
function useRemovalPreview(filter: RemovalFilter): Answer | undefined {
  const [answer, setAnswer] = useState<Answer>();
  useEffect(() => {
    let isCurrent = true;
    const requestId = newRequestId();
    callApi("job.removal", filter).then(
      (preview) => isCurrent && setAnswer({ filter, requestId, preview }),
      (error: unknown) => isCurrent && setAnswer({ filter, requestId, error: formatApiError(toApiError(error)) }),
    );
    return () => {
      isCurrent = false;
    };
  }, [filter]);
  return answer;
}

/** Text also matches inside longer values, so each match shows where, and can be left out if `toggle` is set. */
function JobRows(props: {
  readonly rows: readonly PreviewedJob[];
  readonly kept: readonly PreviewedJob[];
  readonly toggle: ((job: PreviewedJob) => void) | undefined;
}): VNode {
  const { rows, kept, toggle } = props;
  return (
    <ul class="lines removed-jobs" aria-label="Jobs to remove">
      {rows
        .toSorted((a, b) => (a.id < b.id ? -1 : 1))
        .map((job) => (
          <li key={job.id}>
            {toggle !== undefined && (
              <input
                type="checkbox"
                aria-label={`Remove ${job.id}`}
                checked={!kept.includes(job)}
                disabled={job.isDescendant}
                onChange={() => toggle(job)}
              />
            )}
            <span class="rest anywhere">
              <JobLink id={job.id} /> <span class="soft">{job.task}</span>
              <span class="block mono soft">{withoutBidiControls(job.excerpt)}</span>
            </span>
            <span class="end soft">{job.isDescendant ? `${job.state} descendant` : job.state}</span>
          </li>
        ))}
    </ul>
  );
}

function Consequences({ preview }: { readonly preview: RemovalPreview }): VNode {
  const { count, skippedCount, skipped } = preview;
  return (
    <>
      {count + skippedCount === 0 && <p class="soft">No job matches.</p>}
      {removalWarnings(preview).map((warning) => (
        <p key={warning} class="box warn">
          {warning}
        </p>
      ))}
      {skippedCount > 0 && (
        <div class="box anywhere" role="status">
          <p class="warn">{describeSkippedRemovals(preview)}</p>
          <ul aria-label="Jobs to skip">
            {skipped.map(({ id, reason }) => (
              <li key={id}>
                <JobLink id={id} /> <span class="block soft">{withoutBidiControls(sentence(reason))}</span>
              </li>
            ))}
          </ul>
        </div>
      )}
    </>
  );
}

/** It opens another tab, so that the dialog keeps its choices. */
function JobLink({ id }: { readonly id: string }): VNode {
  return (
    <a class="link" href={jobHref(id)} target="_blank" rel="noreferrer" title={id}>
      {shortId(id)}
    </a>
  );
}
