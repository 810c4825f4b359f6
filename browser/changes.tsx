/** Buttons and dialogs that change something. A viewer who may only read gets none of them. */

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

/** A button that changes something. It is disabled while no runtime answers, but keeps the focus. */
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

/** A button that opens a `Question`. */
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

/** Props of a dialog. */
export interface Closing {
  readonly close: () => void;
}

/** A dialog that asks before a change. It stays open and says why if the change is refused. */
export function Question(
  props: Around &
    Closing & {
      readonly title: string;
      readonly says: ComponentChildren;
      /** The text of the button that calls `change`. */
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

/** "Run again" for work that has not failed. It asks first, as doing it twice may do harm. */
export function AsksToRepeat({
  id,
  isBusy,
  run,
}: {
  readonly id: string;
  readonly isBusy: boolean;
  readonly run: () => void;
}): VNode {
  const says = "Its latest run has not failed, so its work may be done a second time.";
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

/** A run that the viewer starts. Its state appears where the click was. */
export interface Started {
  /** From the click until the run has ended. */
  readonly isBusy: boolean;
  readonly hasSucceeded: boolean;
  /** What has become of it; undefined before the click. */
  readonly words: VNode | undefined;
  /** Follows a run that has begun. */
  follow(runId: string): void;
  /** Follows the run that `call` starts. */
  start(call: () => Promise<{ readonly runId: string }>): void;
}

type Starting =
  | { readonly kind: "sent" }
  | { readonly kind: "refused"; readonly why: string }
  | { readonly kind: "begun"; readonly runId: string; readonly atMs: number };

/** Starts runs of the timer `id`, and follows the latest. */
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
        {text} <a href={runHref(id, runId)}>See the run</a>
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

/** The result of a click in the place of `children`. Screen readers say it. */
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
    return ["", `Succeeded ${times.at(entry.finishedAtMs)}, after ${duration(entry.durationMs ?? 0)}.`];
  if (entry?.outcome === "DEAD") return ["bad", sentence(`Failed ${times.at(entry.finishedAtMs)}: ${error}`)];
  if (entry !== undefined) return ["warn", `The run was ${outcomeWords[entry.outcome]}.`];
  const started = `Started by you ${times.at(atMs)}.`;
  if (run?.retryAtMs !== undefined) {
    return [
      "warn",
      sentences(
        started,
        sentence(`Attempt ${run.attempt} failed: ${error}`),
        `The next is ${times.away(run.retryAtMs)}.`,
      ),
    ];
  }
  if (run?.state === "waiting")
    return ["warn", sentences(started, sentence(`It waits${timer?.delayedBy ? `: ${timer.delayedBy}` : ""}`))];
  return ["live", sentences(started, usualMs !== undefined && `It usually takes ${duration(usualMs)}.`)];
}
