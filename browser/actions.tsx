/** Action buttons and confirmation dialogs. Read-only users see none of them. */

import { type ComponentChildren, createContext, type VNode } from "preact";
import { useContext, useId, useLayoutEffect, useRef, useState } from "preact/hooks";
import type { RunExplanation } from "../src/contract/results/dashboard-views.ts";
import { describeWaiting } from "../src/contract/text/job-text.ts";
import { summarizeError } from "../src/contract/text/step-text.ts";
import { bidiIsolate, formatDurationLabel, sentence, sentences } from "../src/text/prose.ts";
import { ErrorMessage, formatApiError, type WithChildren } from "./components.tsx";
import { callApi, isUnanswered, newRequestId, toApiError } from "./connection.ts";
import { refreshAfter, useLive, usePageState } from "./live.ts";
import { runHref } from "./route.ts";
import { outcomeLabels, type TimeFormatter } from "./text.ts";

interface ButtonProps extends WithChildren {
  readonly variant?: "main" | "bare" | "text" | undefined;
  readonly isBusy?: boolean;
}

/**
 * An action button. While Kron is unreachable, stopped, or without a leader, it uses `aria-disabled` rather than `disabled`, so it keeps
 * focus.
 */
export function ActionButton({
  variant,
  isBusy = false,
  onClick,
  children,
}: ButtonProps & { readonly onClick: () => void }): VNode | null {
  const { session, pulse, isStale } = usePageState();
  if (!session.canChange) return null;

  const isDisabled = isBusy || isStale || !pulse.isLive;
  return (
    <button type="button" class={variant} aria-disabled={isDisabled} onClick={isDisabled ? undefined : onClick}>
      {children}
    </button>
  );
}

/** An action button that opens a `ConfirmDialog`. */
export function DialogButton({
  renderDialog,
  ...button
}: ButtonProps & { readonly renderDialog: (close: () => void) => VNode }): VNode {
  const [isOpen, setOpen] = useState(false);
  return (
    <>
      <ActionButton {...button} onClick={() => setOpen(true)} />
      {isOpen && renderDialog(() => setOpen(false))}
    </>
  );
}

export interface DialogProps {
  readonly close: () => void;
}

interface Confirmation {
  readonly title: string;
  readonly description: ComponentChildren;
  /** Label for the button that calls `onConfirm`. */
  readonly confirmLabel: string;
  readonly closeLabel?: string;
  /** Disables the confirm button. */
  readonly isDisabled?: boolean;
  readonly onConfirm: () => Promise<unknown>;
}

/** A button that asks for confirmation before it acts. */
export function ConfirmButton({ variant, isBusy = false, children, ...dialog }: ButtonProps & Confirmation): VNode {
  return (
    <DialogButton
      variant={variant}
      isBusy={isBusy}
      renderDialog={(close) => <PinnedDialog {...dialog} close={close} />}
    >
      {children}
    </DialogButton>
  );
}

/** Does what it offered when it opened, however the page has refreshed behind it. */
function PinnedDialog(props: DialogProps & Confirmation): VNode {
  const [onConfirm] = useState(() => props.onConfirm);
  return <ConfirmDialog {...props} onConfirm={onConfirm} />;
}

/**
 * Says what has happened to the subject of the dialogs inside since they opened. It's undefined if nothing has. Once Kron
 * has refused such a dialog, it would only do so again.
 */
export const ChangedSince = createContext<string | undefined>(undefined);

/** A confirmation dialog. If the action is rejected, the dialog stays open and shows the error. */
export function ConfirmDialog(props: WithChildren & DialogProps & Confirmation): VNode {
  const { isStale } = usePageState();
  const titleId = useId();
  const dialog = useRef<HTMLDialogElement>(null);
  const [isBusy, setBusy] = useState(false);
  const [errorMessage, setErrorMessage] = useState("");
  const [isRefused, setRefused] = useState(false);
  const changedSince = useContext(ChangedSince);
  const isOutdated = isRefused && changedSince !== undefined;
  const isDisabled = isBusy || isStale || isOutdated || props.isDisabled === true;
  useLayoutEffect(() => dialog.current?.showModal(), []);

  const submit = (event: Event): void => {
    event.preventDefault();
    if (isDisabled) return;

    setBusy(true);
    refreshAfter(props.onConfirm()).then(
      () => dialog.current?.close(),
      (error: unknown) => {
        setErrorMessage(error instanceof SyntaxError ? sentence(error.message) : formatApiError(toApiError(error)));
        setRefused(!(error instanceof SyntaxError || isUnanswered(error)));
        setBusy(false);
      },
    );
  };

  return (
    <dialog ref={dialog} aria-labelledby={titleId} onClose={props.close}>
      <form class="form" onSubmit={submit}>
        <div>
          <h2 class="dialog-title" id={titleId}>
            {props.title}
          </h2>
          <p class="description">{props.description}</p>
        </div>
        {props.children}
        {errorMessage && <ErrorMessage>{sentences(errorMessage, isOutdated && changedSince)}</ErrorMessage>}
        <div class="actions">
          <button type="button" onClick={() => dialog.current?.close()}>
            {props.closeLabel ?? "Close"}
          </button>
          <button type="submit" class="main" aria-disabled={isDisabled}>
            {isBusy ? "Working…" : props.confirmLabel}
          </button>
        </div>
      </form>
    </dialog>
  );
}

/** Tracks a run that the user triggered, so its status can be shown inline. */
export interface TriggeredRun {
  /** True from the click until the run finishes. */
  readonly isBusy: boolean;
  readonly hasSucceeded: boolean;
  readonly runId: string | undefined;
  /** The status message, or undefined until the server has responded to the click. */
  readonly message: VNode | undefined;
  /** Calls `call` and tracks the run it triggers. After a call that got no response, the next has the same `requestId`. */
  start(call: (requestId: string) => Promise<{ readonly runId: string; readonly action?: string | undefined }>): void;
}

type TriggerState =
  | { readonly kind: "sent" }
  | { readonly kind: "rejected"; readonly reason: string; readonly unansweredId: string | undefined }
  | { readonly kind: "triggered"; readonly runId: string; readonly atMs: number; readonly isDuplicate: boolean };

/** Triggers runs of timer `id` and tracks the most recent one. */
export function useTriggeredRun(id: string): TriggeredRun {
  const { times } = usePageState();
  const [state, setState] = useState<TriggerState>();
  const runId = state?.kind === "triggered" ? state.runId : undefined;
  const live = useLive(runId, () => callApi("run.explain", { id, ...(runId && { runId }) }));
  const details = runId !== undefined && live.key === runId ? live.value : undefined;
  const track = (runId: string, isDuplicate: boolean): void =>
    setState({ kind: "triggered", runId, isDuplicate, atMs: times.nowMs });

  let message: VNode | undefined;
  if (state?.kind === "rejected") message = <span class="bad">{state.reason}</span>;
  if (state?.kind === "triggered") {
    const [tone, text] = describeTriggeredRun(state, details, times);
    message = (
      <span class={tone}>
        {text} <a href={runHref(id, runId)}>View job</a>
      </span>
    );
  }

  return {
    isBusy: state !== undefined && state.kind !== "rejected" && details?.entry === undefined,
    hasSucceeded: details?.entry?.outcome === "SUCCEEDED",
    runId,
    message,
    start(call) {
      const requestId = (state?.kind === "rejected" && state.unansweredId) || newRequestId();
      setState({ kind: "sent" });
      refreshAfter(call(requestId)).then(
        ({ runId, action }) => track(runId, action === "unchanged"),
        (error: unknown) =>
          setState({
            kind: "rejected",
            reason: formatApiError(toApiError(error)),
            unansweredId: isUnanswered(error) ? requestId : undefined,
          }),
      );
    },
  };
}

/** Shows an action's result instead of `children`, in a live region so that screen readers announce it. */
export function ActionResult({ message, children }: WithChildren & { readonly message: ComponentChildren }): VNode {
  return (
    <>
      {!message && children}
      <span role="status">{message}</span>
    </>
  );
}

function describeTriggeredRun(
  { atMs, isDuplicate }: Extract<TriggerState, { kind: "triggered" }>,
  details: RunExplanation | undefined,
  times: TimeFormatter,
): readonly [tone: string, text: string] {
  const { entry, run, timer, typicalMs } = details ?? {};
  const failure = (entry ?? run)?.failures.at(-1);
  const error = failure === undefined ? "" : bidiIsolate(summarizeError(failure.error, 200));

  if (entry?.outcome === "SUCCEEDED")
    return ["", `Succeeded ${times.at(entry.finishedAtMs)} in ${formatDurationLabel(entry.durationMs ?? 0)}.`];
  if (entry?.outcome === "DEAD") return ["bad", sentence(`Failed ${times.at(entry.finishedAtMs)}: ${error}`)];
  if (entry !== undefined) return ["warn", `The run was ${outcomeLabels[entry.outcome]}.`];

  const started = isDuplicate ? "It already has an unfinished job." : `Triggered by you ${times.at(atMs)}.`;
  if (run?.state === "retrying" && run.retryAtMs !== undefined && run.failures.length > 0) {
    return [
      "warn",
      sentences(
        started,
        sentence(`Attempt ${run.attempt} failed: ${error}`),
        `Next attempt ${times.relative(run.retryAtMs)}.`,
      ),
    ];
  }
  if (run?.state === "waiting") return ["warn", sentences(started, describeWaiting(timer ?? {}, times))];
  return ["live", sentences(started, typicalMs !== undefined && `Usually takes ${formatDurationLabel(typicalMs)}.`)];
}
