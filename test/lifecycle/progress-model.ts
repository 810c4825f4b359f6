/** The "Restarts" section of docs/reference/lifecycle.md, as code. */

import { type Restart, signalName } from "./sequence.ts";

/** A step, sleep, or `waitFor` that has ended. */
export interface Finished {
  readonly name: string;
  readonly result?: number | string;
  /** Whether it's a step whose failure the handler has acted on. */
  readonly isFailure?: boolean;
  /** How many of the finished calls its handler had come past when it began. A wait comes after all of them. */
  readonly after: number;
}

type Begun = Pick<Finished, "name" | "after">;

/** What a job has done with its payload. */
export interface Progress {
  /** Numbers the timer's idempotency keys in the order that handlers first see them. */
  key?: number | undefined;
  cursor?: number | undefined;
  /** In the order that they ended. It's set from the first step, wait, or restart on. */
  finished?: Finished[] | undefined;
  signal?: string | undefined;
  /** The step that the latest failed attempt failed in. */
  failedStep?: string | undefined;
  /** The steps that have begun with their current keys, whether or not they have ended. */
  begun?: readonly Begun[] | undefined;
  /** A step's name, once for each new key that it has been given. */
  renewals?: readonly string[] | undefined;
}

/** Whether a new request has to follow this work, rather than replace it. */
export function hasProgress({ cursor, finished, signal }: Progress): boolean {
  return (cursor ?? finished ?? signal) !== undefined;
}

/** Whether another payload would inherit anything. */
export function hasResults({ cursor, finished = [], signal }: Progress): boolean {
  return (cursor ?? finished[0] ?? signal) !== undefined;
}

export function findFinished({ finished }: Progress, name: string | undefined): Finished | undefined {
  return finished?.find((call) => call.name === name);
}

/** Whether another attempt would only replay the failure that ended the last. */
export function hasStoredFailure(progress: Progress): boolean {
  return findFinished(progress, progress.failedStep)?.isFailure === true;
}

export function forgets(restart: Restart | undefined): boolean {
  return restart !== undefined && !("keepProgress" in restart);
}

/** `wait` is the one that the job is in. */
export function canRestart(progress: Progress, restart: Restart | undefined, wait?: string): boolean {
  if (restart === undefined || !("from" in restart)) return true;

  const { from } = restart;
  const isKnown = findFinished(progress, from) !== undefined || [progress.failedStep, wait].includes(from);
  return isKnown && from !== "nap" && progress.cursor === undefined;
}

export function applyRestart(progress: Progress, restart: Restart | undefined): void {
  if (restart === undefined || "keepProgress" in restart) return;
  if ("from" in restart) rewind(progress, restart.from);
  else
    Object.assign(progress, {
      key: undefined,
      cursor: undefined,
      finished: [],
      signal: undefined,
      begun: [],
      renewals: [],
    });
}

function rewind(progress: Progress, from: string): void {
  const { finished = [], begun = [], renewals = [] } = progress;
  const index = finished.findIndex(({ name }) => name === from);
  const isForgotten = ({ name, after }: Begun): boolean => name === from || (index >= 0 && after > index);

  progress.renewals = [...renewals, ...new Set(begun.filter(isForgotten).map(({ name }) => name))];
  progress.begun = begun.filter((call) => !isForgotten(call));
  progress.finished = finished.filter((call) => !isForgotten(call));
  if (findFinished(progress, signalName)?.result !== progress.signal) progress.signal = undefined;
}
