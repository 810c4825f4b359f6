/** Single and bulk job actions, and their confirmation dialog. */

import type { VNode } from "preact";
import { useEffect, useRef, useState } from "preact/hooks";
import type { BulkItem, BulkResult } from "../../src/contract/results/change-results.ts";
import type { JobRow, JobState } from "../../src/contract/results/job-views.ts";
import {
  confirmJobAction,
  describeJobResult,
  type JobAction,
  jobActions,
  minCountForTypedConfirmation,
  warnOfDependents,
} from "../../src/contract/text/job-text.ts";
import { describeSkippedRetries } from "../../src/contract/text/step-text.ts";
import { minuteMs } from "../../src/core/time/units.ts";
import { pluralize } from "../../src/text/format.ts";
import { sentence, sentences, shortId } from "../../src/text/prose.ts";
import { ConfirmDialog, type DialogProps } from "../actions.tsx";
import { bindText, DescriptionList, formatApiError } from "../components.tsx";
import { callApi, connection, newRequestId, toApiError } from "../connection.ts";
import { useLive, usePageState } from "../live.ts";
import { jobHref } from "../route.ts";

/**
 * The jobs to act on: those in `ids`, or else all that match. Jobs that have left `state` by the time of the change are
 * skipped.
 */
export interface JobSelection {
  readonly queue: string | undefined;
  readonly state: JobState;
  /** Acts on them even if they've left `state`. */
  readonly isAnyState?: boolean;
  readonly query?: string | undefined;
  readonly ids?: readonly string[] | undefined;
  /** Without `ids`, the matches to leave out. */
  readonly exceptIds?: readonly string[] | undefined;
  /** Whether any of the matches are held. "Run now" then leaves those out. */
  readonly hasHeld?: boolean;
  /** With one ID, refuses the action if that job has changed since it had this version. */
  readonly version?: string | undefined;
  /** The jobs on screen, so that the dialog can warn about the waits of those in `ids`. */
  readonly rows?: readonly JobRow[];
  /** Excludes jobs that entered `state` after this. Defaults to when the dialog opens. */
  readonly asOfMs?: number | undefined;
}

/** What a dry run found. */
interface Preview {
  readonly result: BulkResult;
  /** How many need a restart option, and some of those. */
  readonly choiceCount: number;
  readonly choiceItems: readonly BulkItem[];
  /** How many the action doesn't apply to at all, and why not, for one of them. */
  readonly refusedCount: number;
  readonly reason: string | undefined;
}

const maxLinkedJobs = 5;

/** Applies an action, or reports what it would change. */
export function changeJobs(
  action: JobAction,
  { queue, state, isAnyState, query, ids, exceptIds, hasHeld, version, asOfMs }: JobSelection,
  options: { readonly timezone: string } & (
    | { readonly dryRun: true; readonly keepProgress?: true }
    | { readonly requestId: string }
  ),
): Promise<BulkResult> {
  // A list's rows have no version, so a job that has been through another attempt since is recognized by the time.
  const seen = version === undefined && action !== "cancel" ? { asOf: asOfMs } : { version };
  const held = hasHeld && action === "runNow" ? false : undefined;
  const filter =
    ids === undefined
      ? { queue, query: query || undefined, held, asOf: asOfMs, exceptIds: exceptIds && [...exceptIds] }
      : { ids: [...ids], ...seen };
  const input = { ...jobActions[action].change, state: isAnyState ? undefined : [state], ...filter, ...options };
  return callApi("job.change", input);
}

/** Asks Kron once what an action would do. Both are undefined until it answers. */
export function usePreview(
  action: JobAction,
  selection: JobSelection | undefined,
): { readonly preview?: Preview; readonly error?: string } {
  const timezone = usePageState().times.zone.name;
  const [answer, setAnswer] = useState<ReturnType<typeof usePreview>>({});
  useEffect(() => {
    if (selection === undefined) return;
    fetchPreview(action, selection, timezone).then(
      (preview) => setAnswer({ preview }),
      (error: unknown) => setAnswer({ error: formatApiError(toApiError(error)) }),
    );
  }, []);
  return answer;
}

async function fetchPreview(action: JobAction, selection: JobSelection, timezone: string): Promise<Preview> {
  const plain = await changeJobs(action, selection, { timezone, dryRun: true });
  const skipped = plain.items.filter(({ changed }) => !changed);
  const choiceItems = skipped.filter(({ details }) => details !== undefined);
  const reason = skipped.find(({ details }) => details === undefined)?.reason;

  // A response only lists some of the matches. The rest are counted by what `keepProgress` still skips.
  const refusedCount =
    action !== "retry" || skipped.length === plain.skippedCount
      ? plain.skippedCount - choiceItems.length
      : (await changeJobs("retry", selection, { timezone, dryRun: true, keepProgress: true })).skippedCount;
  return {
    result: plain,
    choiceCount: Math.max(0, plain.skippedCount - refusedCount),
    choiceItems,
    refusedCount,
    reason,
  };
}

/** Confirms an action with the exact number of jobs that it will change, then reports the result to `onResult`. */
export function JobActionDialog(
  props: DialogProps & {
    readonly action: JobAction;
    readonly selection: JobSelection;
    readonly onResult: (message: string) => void;
  },
): VNode {
  const { action, close, onResult } = props;
  const { times } = usePageState();
  const timezone = times.zone.name;
  // Capture the request when the dialog opens, so we apply exactly what the user confirmed and can safely resubmit
  // after an error.
  const [{ selection, requestId }] = useState(() => ({
    selection: { ...props.selection, asOfMs: props.selection.asOfMs ?? connection.nowMs() },
    requestId: newRequestId(),
  }));
  const { queue, state, query, ids, exceptIds, rows = [], asOfMs } = selection;
  const id = ids?.length === 1 ? ids[0] : undefined;

  const [typed, setTyped] = useState("");
  const { preview, error: countError } = usePreview(action, selection);
  const count = preview?.result.changedCount;
  const dependentsWarning = preview && warnOfDependents(preview.result);

  const jobs = id ?? count;
  const text = confirmJobAction(action, state, jobs ?? 0, ids && rows.filter((row) => ids.includes(row.id)));
  const choiceCount = preview?.choiceCount ?? 0;
  const scope = queue ?? "all queues";
  const needsTyping = action === "cancel" && (count ?? 0) >= minCountForTypedConfirmation;
  // One job can be confirmed before the dry run has answered, unless that might cost others their run.
  const isReady = count === undefined ? id !== undefined && action !== "cancel" : count > 0;
  const confirm = async (): Promise<void> => {
    const result = await changeJobs(action, selection, { timezone, requestId });
    const { items } = result;
    const done = describeJobResult(action, state, jobs ?? 0, result);
    if (id !== undefined && result.changedCount === 0) throw new Error(done);
    onResult(sentences(done, choiceCount > 0 && describeSkippedRetries(choiceCount, items)));
  };

  return (
    <ConfirmDialog
      {...text}
      {...(jobs === undefined && {
        title: countError ? "Couldn't count the jobs" : "Counting jobs…",
        confirmLabel: jobActions[action].label,
      })}
      {...(countError && { description: countError })}
      {...(count === 0 && {
        title: "No jobs to change",
        description: preview?.reason ? "" : "No job matches anymore.",
      })}
      {...(count === 0 && choiceCount > 0 && { title: "Nothing to retry from here", description: "" })}
      isDisabled={!isReady || (needsTyping && typed !== scope)}
      close={close}
      onConfirm={confirm}
    >
      {id === undefined && (
        <DescriptionList
          items={[
            ["Queue", scope],
            ["State", state],
            ["Filter", query && <code>{query}</code>],
            ["Except", exceptIds?.length && pluralize(exceptIds.length, "job")],
            ["Held jobs", ids === undefined && selection.hasHeld && action === "runNow" && "Left out"],
            ["As of", ids === undefined && `${times.when(asOfMs, { hasSeconds: true })}. Newer jobs aren't affected.`],
          ]}
        />
      )}
      {dependentsWarning && (
        <p class="box warn" role="status">
          {dependentsWarning}
        </p>
      )}
      {preview !== undefined && <SkippedJobs {...preview} />}
      {queue !== undefined && count !== 0 && action !== "cancel" && action !== "dismiss" && (
        <StartNote queue={queue} action={action} />
      )}
      {needsTyping && (
        <label class="field">
          <span>Type {scope} to confirm</span>
          <input autocomplete="off" {...bindText(typed, setTyped)} />
        </label>
      )}
    </ConfirmDialog>
  );
}

/** Says which jobs an action leaves out, with links to those that can be retried from their own page. */
function SkippedJobs({ choiceCount, choiceItems, refusedCount, reason }: Preview): VNode | null {
  if (choiceCount + refusedCount === 0) return null;
  return (
    <div class="box anywhere" role="status">
      {choiceCount > 0 && <p class="warn">{describeSkippedRetries(choiceCount, choiceItems, "Skips")}</p>}
      {choiceItems.slice(0, maxLinkedJobs).map(({ id }) => (
        <a key={id} class="link block" href={jobHref(id)}>
          {shortId(id)}
        </a>
      ))}
      {refusedCount > 0 && (
        <p class="warn">
          Skips {pluralize(refusedCount, "job")}. {sentence(reason)}
        </p>
      )}
    </div>
  );
}

/** Warns if a pause or a missing handler would keep the jobs from starting, or if retries are likely to fail. */
export function StartNote({ queue, action }: { readonly queue: string; readonly action: JobAction }): VNode {
  const { pulse } = usePageState();
  const { value } = useLive(
    queue,
    () => Promise.all([callApi("queue.get", { queue }), callApi("activity", { queue })]),
    minuteMs,
  );

  const [view, activity] = value ?? [];
  const isFailing = action === "retryNow" && (activity?.recent.failedPerMinute ?? 0) > 0;
  const warning =
    (pulse.pause !== undefined && "Everything is paused, so nothing starts until it's resumed.") ||
    (view?.isPaused && "The queue is paused, so nothing starts until it's resumed.") ||
    (view?.processCount === 0 && "No running process has a handler, so nothing starts until one does.") ||
    (isFailing && "Attempts have failed in the last 5 minutes, so the retries may fail too.");

  return (
    <p class="box soft">
      {warning && <span class="warn block">{warning}</span>}
      Queue limits still apply.
    </p>
  );
}

/** Announces an action's result. It takes focus, because the button that had it is usually gone. */
export function ResultMessage({
  children,
  update,
}: {
  readonly children: VNode | string | undefined;
  /** Shown instead once the message is out of date. It neither takes the focus, nor loses it. */
  readonly update?: string | undefined;
}): VNode {
  const element = useRef<HTMLSpanElement>(null);
  useEffect(() => {
    if (children) element.current?.focus({ preventScroll: true });
  }, [children]);
  return (
    <span ref={element} class="result live" role="status" tabIndex={-1}>
      {update ?? children}
    </span>
  );
}
