/** Action buttons and confirmation dialogs. Read-only users see none of them. */

import type { ComponentChildren, VNode } from "preact";
import { useId, useLayoutEffect, useRef, useState } from "preact/hooks";
import type { RunExplained } from "../src/api/dashboard/responses.ts";
import { type Around, refusalWords } from "./components.tsx";
import { ask, refusalOf } from "./connection.ts";
import { ownChange, useLive, useViewing } from "./live.ts";
import { runHref } from "./route.ts";
import { duration, isolated, outcomeWords, sentence, sentences, shortId, type Times } from "./text.ts";

interface ButtonProps extends Around {
  readonly look?: "main" | "bare" | undefined;
  readonly isBusy?: boolean;
}

/** An action button. While Kron is unreachable or stopped, it uses `aria-disabled` rather than `disabled`, so it keeps focus. */
export function ChangeButton({
  look,
  isBusy = false,
  onClick,
  children,
}: ButtonProps & { readonly onClick: () => void }): VNode | null {
  const { session, pulse, isLost } = useViewing();
  if (!session.canChange) return null;
  const isDisabled = isBusy || isLost || !pulse.isLive;
  return (
    <button type="button" class={look} aria-disabled={isDisabled} onClick={isDisabled ? undefined : onClick}>
      {children}
    </button>
  );
}

/** An action button that opens a `Question` dialog. */
export function Asks({
  question,
  ...button
}: ButtonProps & { readonly question: (close: () => void) => VNode }): VNode {
  const [isOpen, setOpen] = useState(false);
  return (
    <>
      <ChangeButton {...button} onClick={() => setOpen(true)} />
      {isOpen && question(() => setOpen(false))}
    </>
  );
}

/** Props shared by all dialogs. */
export interface Closing {
  readonly close: () => void;
}

/** A confirmation dialog. If the action is rejected, the dialog stays open and shows the error. */
export function Question(
  props: Around &
    Closing & {
      readonly title: string;
      readonly says: ComponentChildren;
      /** Label for the button that calls `change`. */
      readonly yes: string;
      readonly change: () => Promise<unknown>;
    },
): VNode {
  const { isLost } = useViewing();
  const titleId = useId();
  const dialog = useRef<HTMLDialogElement>(null);
  const [isBusy, setBusy] = useState(false);
  const [problem, setProblem] = useState("");
  useLayoutEffect(() => dialog.current?.showModal(), []);
  const submit = (event: Event): void => {
    event.preventDefault();
    if (isBusy || isLost) return;
    setBusy(true);
    ownChange(props.change()).then(
      () => dialog.current?.close(),
      (error: unknown) => {
        setProblem(error instanceof SyntaxError ? sentence(error.message) : refusalWords(refusalOf(error)));
        setBusy(false);
      },
    );
  };
  return (
    <dialog ref={dialog} aria-labelledby={titleId} onClose={props.close}>
      <form class="form" onSubmit={submit}>
        <div>
          <h2 class="question" id={titleId}>
            {props.title}
          </h2>
          <p class="says">{props.says}</p>
        </div>
        {props.children}
        {problem && (
          <p class="bad" role="alert">
            {problem}
          </p>
        )}
        <div class="actions">
          <button type="button" onClick={() => dialog.current?.close()}>
            Close
          </button>
          <button type="submit" class="main" aria-disabled={isBusy || isLost}>
            {props.yes}
          </button>
        </div>
      </form>
    </dialog>
  );
}

/** The "Run again" button for work that didn't fail. It asks for confirmation, because a second run may repeat side effects. */
export function AsksToRepeat({
  id,
  isBusy,
  run,
}: {
  readonly id: string;
  readonly isBusy: boolean;
  readonly run: () => void;
}): VNode {
  const says = "The last run didn't fail, so this may repeat its side effects.";
  const question = (close: () => void): VNode => (
    <Question
      title={`Run ${shortId(id)} again?`}
      says={says}
      yes="Run again"
      close={close}
      change={async () => run()}
    />
  );
  return (
    <Asks isBusy={isBusy} question={question}>
      {isBusy ? "Running…" : "Run again…"}
    </Asks>
  );
}

/** Tracks a run that the user triggered, so its status can be shown inline. */
export interface Started {
  /** True from the click until the run finishes. */
  readonly isBusy: boolean;
  readonly hasSucceeded: boolean;
  /** The status message, or undefined before the click. */
  readonly words: VNode | undefined;
  /** Tracks a run that has already been triggered. */
  follow(runId: string): void;
  /** Calls `call` and tracks the run it triggers. */
  start(call: () => Promise<{ readonly runId: string }>): void;
}

type Starting =
  | { readonly kind: "sent" }
  | { readonly kind: "refused"; readonly why: string }
  | { readonly kind: "begun"; readonly runId: string; readonly atMs: number };

/** Triggers runs of timer `id` and tracks the most recent one. */
export function useStarted(id: string): Started {
  const { times } = useViewing();
  const [state, setState] = useState<Starting>();
  const runId = state?.kind === "begun" ? state.runId : undefined;
  const live = useLive(runId, () => ask("run.explain", { id, ...(runId && { runId }) }));
  const explained = runId !== undefined && live.key === runId ? live.value : undefined;
  const follow = (runId: string): void => setState({ kind: "begun", runId, atMs: times.nowMs });
  let words: VNode | undefined;
  if (state?.kind === "refused") words = <span class="bad">{state.why}</span>;
  if (state?.kind === "begun") {
    const [tone, text] = startedWords(state.atMs, explained, times);
    words = (
      <span class={tone}>
        {text} <a href={runHref(id, runId)}>View run</a>
      </span>
    );
  }
  return {
    isBusy: state !== undefined && state.kind !== "refused" && explained?.entry === undefined,
    hasSucceeded: explained?.entry?.outcome === "SUCCEEDED",
    words,
    follow,
    start(call) {
      setState({ kind: "sent" });
      ownChange(call()).then(
        ({ runId }) => follow(runId),
        (error: unknown) => setState({ kind: "refused", why: refusalWords(refusalOf(error)) }),
      );
    },
  };
}

/** Shows an action's result instead of `children`, in a live region so that screen readers announce it. */
export function Result({ words, children }: Around & { readonly words: ComponentChildren }): VNode {
  return (
    <>
      {!words && children}
      <span role="status">{words}</span>
    </>
  );
}

function startedWords(
  atMs: number,
  explained: RunExplained | undefined,
  times: Times,
): readonly [tone: string, text: string] {
  const { entry, run, timer, usualMs } = explained ?? {};
  const error = isolated((entry ?? run)?.failures.at(-1)?.error.message.slice(0, 200) ?? "");
  if (entry?.outcome === "SUCCEEDED")
    return ["", `Succeeded ${times.at(entry.finishedAtMs)} in ${duration(entry.durationMs ?? 0)}.`];
  if (entry?.outcome === "DEAD") return ["bad", sentence(`Failed ${times.at(entry.finishedAtMs)}: ${error}`)];
  if (entry !== undefined) return ["warn", `The run was ${outcomeWords[entry.outcome]}.`];
  const started = `Triggered by you ${times.at(atMs)}.`;
  if (run?.retryAtMs !== undefined) {
    return [
      "warn",
      sentences(
        started,
        sentence(`Attempt ${run.attempt} failed: ${error}`),
        `Next attempt ${times.away(run.retryAtMs)}.`,
      ),
    ];
  }
  if (run?.state === "waiting")
    return ["warn", sentences(started, sentence(`Waiting${timer?.delayedBy ? `: ${timer.delayedBy}` : ""}`))];
  return ["live", sentences(started, usualMs !== undefined && `Usually takes ${duration(usualMs)}.`)];
}
