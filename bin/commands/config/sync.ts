/** `kron sync`: updates the stored timers to match the configuration, and prints the changes with secrets redacted. */

import { type SyncRequest, type SyncResult, syncTimers } from "../../../src/config/sync.ts";
import type { OptionChange, SyncStep } from "../../../src/core/plan/sync-plan.ts";
import { redactValue } from "../../../src/core/views/redact.ts";
import { truncateText } from "../../../src/primitives/describe.ts";
import type { Tone } from "../../../src/text/palette.ts";
import { type ConfigOptions, loadCommandConfig } from "../../connect/command-config.ts";
import { withConfiguredDirectory } from "../../connect/installed-services.ts";
import type { CommandContext, Options } from "../../context.ts";
import { CommandError, ExitCode, type ExitCodeValue } from "../../exit-codes.ts";
import { formatJson } from "../../format/output.ts";
import { printResult } from "../../format/print-result.ts";
import { printable } from "../../format/printable.ts";
import { type Column, printTable, type Table } from "../../format/table.ts";
import { formatSchedule } from "../../format/timer-text.ts";
import { type DisplayZone, displayZone } from "../../format/times.ts";
import { withTimerStore } from "./timer-store.ts";

/** The options shared by `kron sync` and `kron import crontab`. */
export type SyncOptions = Options<never, "dryRun" | "prune" | "adopt" | "allowEmpty">;

type SyncedFile = Pick<SyncRequest, "source" | "file" | "timers">;

const columns: readonly Column[] = [
  { heading: "ACTION" },
  { heading: "TIMER", minWidth: 24, isId: true },
  { heading: "DETAIL", minWidth: 12 },
];
/** How the summary describes each kind of step, before and after it's applied. */
const stepLabels: Readonly<Record<string, readonly [planned: string, done: string]>> = {
  create: ["to create", "created"],
  update: ["to update", "updated"],
  prune: ["to prune", "pruned"],
  keep: ["to keep", "kept"],
  reject: ["rejected", "rejected"],
  untrack: ["to untrack", "untracked"],
};
const maxValueLength = 100;

const stepTones: Readonly<Record<SyncStep["kind"], Tone>> = {
  create: "good",
  update: "info",
  unchanged: "dim",
  finished: "dim",
  prune: "warn",
  keep: "warn",
  reject: "bad",
  untrack: "dim",
};

/** Applies the configuration, or previews the changes with `--dry-run`. */
export async function sync(baseContext: CommandContext, options: ConfigOptions & SyncOptions): Promise<ExitCodeValue> {
  const { prune = true } = options;
  const config = await loadCommandConfig(baseContext, options);

  if (config.file === undefined) {
    const hint = "Create a kron.config.{ts,js,mjs,json} file, or pass --config";
    throw new CommandError(ExitCode.USAGE, "No config file found in the working directory", hint);
  }

  const context = withConfiguredDirectory(baseContext, config);
  await rejectEmptied(context, config, { ...options, prune });
  return await syncConfig(context, config, { ...options, prune });
}

/** A file that has come up empty is more likely a mistake than a decision. Throws a `CommandError` if it would cancel timers. */
export async function rejectEmptied(
  context: CommandContext,
  { source, file, timers }: SyncedFile,
  { prune = false, allowEmpty = false }: SyncOptions,
): Promise<void> {
  if (!prune || allowEmpty || timers.length > 0) return;

  const request = { source, timers: [], prune: true, adopt: false, isDryRun: true, onRejected: "stop" } as const;
  const { steps } = await withTimerStore(context, request, (store) => syncTimers(request, store));
  if (!steps.some(({ kind }) => kind === "prune")) return;

  const message = `${printable(file ?? `The ${source}`)} declares no timers, so this would cancel all of its existing ones`;
  throw new CommandError(ExitCode.USAGE, message, "If that's what you want, add --allow-empty");
}

/** Syncs the timers with a configuration and prints the steps. `extraFields` are added to the JSON output. */
export async function syncConfig(
  context: CommandContext,
  { source, file, timers }: SyncedFile,
  { dryRun: isDryRun = false, prune = false, adopt = false }: SyncOptions,
  extraFields: object = {},
): Promise<ExitCodeValue> {
  const request = { source, file, timers, prune, adopt, isDryRun, onRejected: "stop" } as const;
  const result = await withTimerStore(context, { isDryRun }, (store) => syncTimers(request, store));

  const fields = { source, isDryRun, isDone: result.isDone, counts: stepCounts(result), steps: stepsJson(result) };
  printResult(context, { ...fields, ...extraFields }, () => printSteps(context, result));
  return result.steps.some(({ kind }) => kind === "reject") ? ExitCode.FAILURE : ExitCode.OK;
}

function stepCounts({ steps }: SyncResult): Record<string, number> {
  const counts: Record<string, number> = { create: 0, update: 0, unchanged: 0, prune: 0, keep: 0, reject: 0 };
  for (const { kind } of steps) counts[kind] = (counts[kind] ?? 0) + 1;
  return counts;
}

/** Prints the steps that change something or need attention, then a summary of all steps. */
function printSteps(context: CommandContext, result: SyncResult): void {
  const { output } = context;
  const table = stepsTable(result, displayZone(context));
  if (table.rows.length > 0) printTable(output, table);

  const parts = Object.entries(stepCounts(result))
    .filter(([, count]) => count > 0)
    .map(([kind, count]) => `${count} ${stepLabels[kind]?.[result.isDone ? 1 : 0] ?? kind}`);
  const summary = parts.length === 0 ? "no timers" : parts.join(", ");
  output.line(result.isDone ? `done: ${summary}` : `nothing was changed: ${summary}`);
}

/** Builds a table of the steps that are worth showing. */
export function stepsTable({ steps }: SyncResult, zone: DisplayZone): Table {
  const notable = steps.filter((step) => step.kind !== "untrack" && (step.kind !== "unchanged" || step.isUncertain));
  return {
    columns,
    rows: notable.map((step) => [[step.kind, stepTones[step.kind]], step.id, describeStep(step, zone)]),
  };
}

function stepsJson({ steps }: SyncResult): object[] {
  return steps.map((step) => {
    switch (step.kind) {
      case "update": {
        const { kind, id, adopts } = step;
        return { kind, id, adopts, changes: step.changes.map(redactedChange) };
      }
      case "unchanged":
        return { kind: step.kind, id: step.id, adopts: step.adopts, isUncertain: step.isUncertain };
      case "create":
      case "finished":
        return { kind: step.kind, id: step.id };
      default:
        return step;
    }
  });
}

function describeStep(step: SyncStep, zone: DisplayZone): string {
  switch (step.kind) {
    case "create":
      return formatSchedule(step.declared.definition, step.declared.atMs ?? 0, zone);
    case "update": {
      const changes = step.changes.map(redactedChange).map(formatChange).join("; ");
      return step.adopts ? `adopts a timer that was defined elsewhere: ${changes}` : changes;
    }
    case "unchanged":
      return "secrets weren't compared, because Kron redacts them while it's running";
    case "finished":
      return "already ran or was cancelled, so it won't be recreated";
    case "keep":
      return step.reason === "prune-disabled"
        ? "no longer declared; use --prune to cancel it"
        : "no longer declared, but has since been modified elsewhere";
    case "reject":
      return step.reason === "callback"
        ? "an app already uses this ID for a callback; choose another ID"
        : printable(`already declared by ${step.source}; use --adopt to move it to this file`);
    default:
      return "";
  }
}

function formatChange({ option, before, after }: OptionChange): string {
  return `${printable(option)}: ${formatValue(before)} → ${formatValue(after)}`;
}

function formatValue(value: unknown): string {
  return value === undefined ? "none" : truncateText(formatJson(value), maxValueLength);
}

/** The plan has already redacted the target, but not the payload or the request body. */
function redactedChange({ option, before, after }: OptionChange): OptionChange {
  return { option, before: redactValue(before), after: redactValue(after) };
}
