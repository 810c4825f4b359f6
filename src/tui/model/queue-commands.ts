/**
 * Key handling for the Overview, Queues, queue, and job views. Job actions come from `jobStateText`, as in the web
 * dashboard.
 */

import { activityRanges } from "../../contract/results/activity-view.ts";
import type { QueueView } from "../../contract/schemas/queue-schemas.ts";
import {
  appliesTo,
  canCopy,
  canEditAndRun,
  confirmCopy,
  confirmJobAction,
  type JobAction,
  jobStateText,
  needsConfirmation,
  primaryActionFor,
} from "../../contract/text/job-text.ts";
import {
  describePausing,
  describeResuming,
  formatLimits,
  otherLimitsApply,
  pausingPartText,
} from "../../contract/text/queue-text.ts";
import { awaitedSignalOf, confirmSignal } from "../../contract/text/step-text.ts";
import { pauseTargetOf } from "../../core/health/describe.ts";
import { formatQueuePart, type QueuePart } from "../../core/policy/queue.ts";
import { omitUndefined } from "../../primitives/omit-undefined.ts";
import { jobLines } from "../layout/job.ts";
import type { Action, Confirmation } from "../source.ts";
import {
  askToConfirm,
  maxInputLength,
  openPalette,
  runAction,
  showNotice,
  withoutEffects,
  zoomStep,
} from "./actions.ts";
import { bodyRows, type Model, type QueuePane, switchView, type UpdateResult } from "./model.ts";
import {
  filterJobs,
  jobId,
  listedItems,
  listsOnlyHeld,
  moveJobCursor,
  moveSelection,
  openChildren,
  openParent,
  openSelectedItem,
  openSelectedJob,
  selectedItem,
  selectedJob,
  selectedQueue,
  showHeldJobs,
  stateTabs,
} from "./queues.ts";

/** Handles a key in the Overview or Queues view. `delta` is how far the key scrolls. */
export function handleItemsKey(model: Model, key: string, delta: number): UpdateResult {
  if (delta !== 0) return withoutEffects(moveSelection(model, delta));
  if (key === "escape") return withoutEffects({ ...model, queueFilter: "" });
  return key === "enter" ? withoutEffects(openSelectedItem(model)) : handleQueueActionKey(model, key);
}

/** Handles the keys that override global shortcuts in the queue view. Returns undefined for any other key. */
export function handleQueueOverrideKey(model: Model, key: string): UpdateResult | undefined {
  const { view, queue } = model;
  if (view !== "queue" || queue === undefined) return undefined;
  if (key === "/") return withoutEffects({ ...model, overlay: { kind: "jobFilter", text: queue.query } });
  if (key !== "left" && key !== "right" && key !== "f") return undefined;

  const states = stateTabs(queue);
  const state = states.at((states.indexOf(queue.state) + (key === "left" ? -1 : 1)) % states.length) ?? queue.state;
  return withoutEffects(filterJobs(model, { state }));
}

export function handleQueueKey(model: Model, key: string, delta: number): UpdateResult {
  const { queue } = model;
  if (queue === undefined) return withoutEffects(model);
  if (delta !== 0) return withoutEffects({ ...model, queue: moveJobCursor(queue, delta) });

  switch (key) {
    case "enter":
      return withoutEffects(openSelectedJob(model));
    case "escape":
    case "backspace":
      return withoutEffects(
        queue.opener ? switchView({ ...model, ...queue.opener }, "job") : switchView(model, queue.from),
      );
    case "i":
      return withoutEffects({
        ...model,
        queue: { ...queue, showsDetails: queue.name !== undefined && !queue.showsDetails },
      });
    case "h":
      return withoutEffects(showHeldJobs(model, queue));
    case "r":
    case "x":
      return actOnJob(model, key);
    case "c":
      return copyJob(model);
    case "R":
    case "X": {
      const { name, state, query, tenant, page } = queue;
      const action = bulkJobActions(queue)[key];
      if (action === undefined || page === undefined) return withoutEffects(model);

      const skipsHeld = action === "runNow" && page.heldCount !== undefined;
      const jobs = { queue: name, query, tenant, asOfMs: page.asOfMs, ...(skipsHeld && ({ held: false } as const)) };
      return runAction(model, { kind: "jobs.change", action, state, jobs });
    }
    default:
      return handleQueueActionKey(model, key);
  }
}

export function handleJobKey(model: Model, key: string, delta: number): UpdateResult {
  const { job } = model;
  if (job === undefined || key === "escape" || key === "backspace")
    return withoutEffects(switchView(model, job?.from ?? "queues"));
  if (key === "r" || key === "x") return actOnJob(model, key);
  if (key === "c") return copyJob(model);
  if (key === "e" && canEditPayload(model)) return editPayload(model);
  if (key === "enter") return withoutEffects(openChildren(model));
  if (key === "u") return withoutEffects(openParent(model));
  if (key === "s" && awaitedSignal(model) !== undefined) return openPalette(model, "signal ");

  const maxScroll = jobLines(model, model.columns).length - bodyRows(model);
  return withoutEffects({ ...model, job: { ...job, scroll: Math.max(0, Math.min(maxScroll, job.scroll + delta)) } });
}

/** Returns the actions that `r` and `x` take on the selected job. */
export function selectedJobActions(model: Model): {
  readonly r?: JobAction | undefined;
  readonly x?: JobAction | undefined;
} {
  const job = selectedJob(model);
  if (job === undefined) return {};

  const primary = primaryActionFor(job.state, [job]);
  return { r: primary && appliesTo(job, primary) ? primary : undefined, x: jobStateText[job.state].secondary };
}

/** Returns the actions that `R` and `X` take on all of a list's jobs. */
export function bulkJobActions({ state, totals }: QueuePane): {
  readonly R: JobAction | undefined;
  readonly X: JobAction | undefined;
} {
  const { primary, secondary } = jobStateText[state];
  return { R: listsOnlyHeld({ state, totals }) ? "release" : primary, X: secondary };
}

function actOnJob(model: Model, key: "r" | "x"): UpdateResult {
  const job = selectedJob(model);
  const action = selectedJobActions(model)[key];
  if (job === undefined || action === undefined) return withoutEffects(model);

  const version = openVersion(model);
  // A row may be older than the version that's fetched for it. A job that keeps moving can still be cancelled.
  const asOf = model.view === "job" || action === "cancel" ? undefined : model.queue?.page?.asOfMs;
  const seen = { id: jobId(job), state: job.state, ...(version && { version }), ...(asOf !== undefined && { asOf }) };
  if (action === "retry") return runAction(model, { kind: "job.retry", ...seen });

  const change: Action = { kind: "job.change", action, ...seen };
  // In a live list, another job may have moved under the cursor just before the key press.
  if (model.view === "job" && !needsConfirmation(job, action)) return runAction(model, change);

  const { title, description } = confirmJobAction(action, job.state, change.id, [job]);
  const confirmation = { prompt: title, details: [description], action: change };
  if (action !== "cancel" && version !== undefined) return askToConfirm(model, confirmation);
  return runAction(model, { kind: "job.preview", id: change.id, confirmation });
}

/** Returns the version of the job that's on screen. A list's rows have none. */
function openVersion({ view, job }: Model): string | undefined {
  return view === "job" ? job?.data?.version : undefined;
}

/** Whether `c` applies to the selected job. */
export function canCopyJob(model: Model): boolean {
  const job = selectedJob(model);
  return job !== undefined && canCopy(job);
}

function copyJob(model: Model): UpdateResult {
  const job = selectedJob(model);
  if (job?.task === undefined || !canCopyJob(model)) return withoutEffects(model);

  const version = openVersion(model);
  const action = { kind: "job.copy", id: jobId(job), task: job.task, ...(version && { version }) } as const;
  const { title, description } = confirmCopy(action.id);
  const confirmation = { prompt: title, details: [description], action };
  if (version !== undefined) return askToConfirm(model, confirmation);
  return runAction(model, { kind: "job.preview", id: action.id, confirmation });
}

/** Whether `e` applies to the open job. */
export function canEditPayload(model: Model): boolean {
  const job = model.view === "job" ? selectedJob(model) : undefined;
  return job !== undefined && canEditAndRun(job);
}

function editPayload(model: Model): UpdateResult {
  const text = `payload ${model.job?.data?.payloadJson ?? ""}`;
  if (text.length < maxInputLength) return openPalette(model, text);
  return showNotice(model, "This payload is too long to edit here. Use `kron job update`", { isError: true });
}

/** Asks how to retry the open job with a new payload. */
export function retryWithPayload(model: Model, json: string): UpdateResult {
  const job = selectedJob(model);
  if (job === undefined || !canEditPayload(model)) return showNotice(model, "Open a dead job first", { isError: true });
  const version = openVersion(model);
  return runAction(model, { kind: "job.retry", id: jobId(job), state: job.state, json, ...(version && { version }) });
}

/** Returns the signal that the open job is waiting for. In a list, the selection could move while the user types. */
export function awaitedSignal(model: Model): string | undefined {
  return model.view === "job" ? awaitedSignalOf(selectedJob(model) ?? {}) : undefined;
}

/** Asks to send the open job the signal that it's waiting for. */
export function signalJob(model: Model, json: string): UpdateResult {
  const job = selectedJob(model);
  const name = awaitedSignal(model);
  if (job === undefined || name === undefined)
    return showNotice(model, "Open a job that's waiting for a signal first", { isError: true });

  const action = { kind: "job.signal", id: jobId(job), name, json, version: model.job?.data?.version } as const;
  const { title, description } = confirmSignal(action.id, name);
  return askToConfirm(model, { prompt: title, details: [`Value: ${json}`, description], action });
}

function handleQueueActionKey(model: Model, key: string): UpdateResult {
  if (key === "p") return withQueue(model, (queue) => togglePause(model, queue));
  if (key === "e") return withQueue(model, (queue) => editLimits(model, queue));
  const step = zoomStep(key);
  const ranges = Object.keys(activityRanges) as Model["range"][];
  const range = ranges[ranges.indexOf(model.range) + step] ?? model.range;
  return withoutEffects(range === model.range ? model : { ...model, range, activity: undefined });
}

/** Calls `act` with the selected queue, or shows an error if there is none. */
export function withQueue(model: Model, act: (queue: QueueView) => UpdateResult): UpdateResult {
  const queue = selectedQueue(model);
  return queue === undefined
    ? showNotice(model, "Select a queue first (press 2 to list queues)", { isError: true })
    : act(queue);
}

/** Asks to resume a paused queue. Otherwise, opens the palette to edit the pause's duration and reason. */
export function togglePause(model: Model, queue: QueueView): UpdateResult {
  const { isPaused, part } = pauseToggleOf(model, queue);
  if (isPaused) {
    const confirmation = confirmResume(queue, (key) => (key === part?.key ? part.name : undefined));
    return askToConfirm(model, confirmation);
  }

  const arg = part === undefined ? "" : `${part.key}:${/\s/.test(part.name) ? `"${part.name}"` : part.name} `;
  return openPalette(pinSelection(model, queue), `pause queue ${arg}for:1h reason:`);
}

/** Returns what `p` pauses or resumes: the queue, or only a task or a group if the selected issue is about its outage. */
export function pauseToggleOf(
  model: Model,
  queue: QueueView,
): { readonly isPaused: boolean; readonly part?: { readonly key: "task" | "group"; readonly name: string } } {
  if (queue.pause !== undefined) return { isPaused: true };

  const item = selectedItem(model);
  const { task, group } = (item?.kind === "issue" ? pauseTargetOf(item.issue) : undefined) ?? {};
  if (group !== undefined) {
    const isPaused = queue.pausedGroups?.some((pause) => pause.group === group) === true;
    return { isPaused, part: { key: "group", name: group } };
  }

  if (task === undefined) return { isPaused: false };
  const isPaused = queue.pausedTasks?.some((pause) => pause.task === task) === true;
  return { isPaused, part: { key: "task", name: task } };
}

/** The palette's names for a queue's limits. */
const limitKeys = {
  concurrency: "concurrency",
  global: "globalConcurrency",
  group: "groupConcurrency",
  rate: "rate",
  grouprate: "groupRate",
} as const;

/** Opens the palette prefilled with the queue's current overrides, or with a blank `concurrency:` if it has none. */
export function editLimits(model: Model, queue: QueueView): UpdateResult {
  const args = Object.entries(limitKeys).map(([key, name]) => `${key}:${queue.override?.limits[name] ?? ""}`);
  const set = args.filter((arg) => !arg.endsWith(":"));
  return openPalette(pinSelection(model, queue), `limit queue ${set.length === 0 ? "concurrency:" : set.join(" ")}`);
}

/** Opens the palette with a `command` for one of the queue's groups or tasks. */
export function askForPart(model: Model, command: string): UpdateResult {
  return withQueue(model, (queue) => openPalette(pinSelection(model, queue), command));
}

/** Keeps the selection on `queue` while the user types, even if the list is reordered. */
function pinSelection(model: Model, queue: QueueView): Model {
  if (model.view === "queue") return model;

  // Overview only lists a few queues, so the selection may have to stay on the issue that's about this one.
  const queueKey = `queue ${queue.name}`;
  const isListed = listedItems(model).some(({ key }) => key === queueKey);
  return { ...model, selectedKey: isListed ? queueKey : selectedItem(model)?.key };
}

/** Returns the value of a `key:value` argument, or undefined if it's missing or blank. */
type GetArg = (key: string) => string | undefined;

/** Returns the group or task that the arguments name, and what to call it. */
function partOf({ name }: QueueView, getArg: GetArg): { readonly part: QueuePart; readonly subject: string } {
  const part = omitUndefined({ group: getArg("group"), task: getArg("task") });
  return { part, subject: Object.keys(part).length === 0 ? name : formatQueuePart(name, part) };
}

/** Returns the confirmation for `pause queue`. */
export function confirmPause(queue: QueueView, getArg: GetArg): Confirmation {
  const [length, until, reason] = ["for", "until", "reason"].map(getArg);
  const { part, subject } = partOf(queue, getArg);
  const end = length === undefined ? `until ${until ?? "it's resumed"}` : `for ${length}`;
  return {
    prompt: `Pause ${subject} ${end}?`,
    details: [subject === queue.name ? describePausing(queue) : pausingPartText],
    action: { kind: "queue.pause", input: { queue: queue.name, ...part, for: length, until, reason } },
  };
}

/** Returns the confirmation for `resume queue`. */
export function confirmResume(queue: QueueView, getArg: GetArg): Confirmation {
  const { part, subject } = partOf(queue, getArg);
  return {
    prompt: `Resume ${subject}?`,
    details: [subject === queue.name ? describeResuming(queue) : otherLimitsApply],
    action: { kind: "queue.resume", queue: queue.name, ...part },
  };
}

/**
 * Returns the confirmation for `limit queue`. The arguments replace all overrides, so an omitted limit reverts to its
 * value in code.
 */
export function confirmLimits({ name, declared, limits: current }: QueueView, getArg: GetArg): Confirmation {
  const overrides = Object.entries(limitKeys).map(([key, limit]) => {
    const value = getArg(key) ?? null;
    // Anything that isn't a number is passed on for the scheduler to reject.
    return [limit, value !== null && /^\d+$/.test(value) ? Number(value) : value] as const;
  });

  const limits = { ...declared, ...Object.fromEntries(overrides.filter(([, value]) => value !== null)) };
  const lines = { Now: current, New: limits, "In code": declared };
  return {
    prompt: `Change the limits of ${name}?`,
    details: Object.entries(lines).map(
      ([label, values]) => `${`${label}:`.padEnd(9)}${formatLimits(values) || "no limits"}`,
    ),
    action: { kind: "queue.update", input: { queue: name, limits: Object.fromEntries(overrides) } },
  };
}
