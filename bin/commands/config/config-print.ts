/** `kron config print`: shows each setting and where it came from, with secrets redacted. */

import type { ConfiguredTimer } from "../../../src/config/config-timers.ts";
import type { Config } from "../../../src/config/read-config.ts";
import { scheduleOptionsOf } from "../../../src/core/options/definition-options.ts";
import { formatDuration } from "../../../src/core/time/duration.ts";
import { redactDefinition, redactValue } from "../../../src/core/views/redact.ts";
import { pluralize } from "../../../src/text/format.ts";
import { type ConfigOptions, loadCommandConfig } from "../../connect/command-config.ts";
import type { CommandContext } from "../../context.ts";
import { formatJson } from "../../format/output.ts";
import { printResult } from "../../format/print-result.ts";
import { printable } from "../../format/printable.ts";
import { type Cell, type Column, printTable, type Table } from "../../format/table.ts";

/** A setting's value and where it came from. */
export interface ResolvedOption {
  readonly value: unknown;
  readonly origin: string;
  readonly location: string;
}

/** The defaults that are known without starting a runtime. */
const defaults: Readonly<Record<string, unknown>> = {
  durability: "always",
  profile: "standard",
  concurrency: 64,
  maxBacklog: "limited by memory and disk",
  snapshot: "auto",
  timezone: "UTC",
  logLevel: "info",
};
const columns: readonly Column[] = [
  { heading: "OPTION" },
  { heading: "VALUE", minWidth: 12 },
  { heading: "SOURCE", minWidth: 10, priority: 1 },
];

/** Prints the resolved configuration and the timers that it declares. */
export async function configPrint(context: CommandContext, options: ConfigOptions): Promise<void> {
  const { output } = context;
  const config = await loadCommandConfig(context, options);
  const resolved = resolveOptions(config);
  const timers = Object.fromEntries(config.timers.map((timer) => [timer.id, redactedOptions(timer)]));
  const { file = null, source, dataDir } = config;

  printResult({ ...context, dataDir }, { file, source, options: resolved, timers }, () => {
    output.line(`file: ${file === null ? "none" : printable(file)}`);
    output.line();
    printTable(output, optionsTable(resolved));
    output.line();
    output.line(`${pluralize(config.timers.length, "timer")}${config.timers.length > 0 ? ":" : ""}`);
    for (const [id, timer] of Object.entries(timers)) output.line(`  ${printable(id)}  ${formatJson(timer)}`);
  });
}

/** Returns the options as the user wrote them, substituting the redacted version of any that can hold secrets. */
function redactedOptions({ options, definition }: ConfiguredTimer): unknown {
  const { command, env, http } = scheduleOptionsOf(redactDefinition(definition), 0);
  const replaced = Object.entries({ command, env, http }).filter(
    ([name, value]) => name in options && value !== undefined,
  );
  return redactValue({ ...options, ...Object.fromEntries(replaced) });
}

/** Builds a table with one row per setting. */
export function optionsTable(resolved: Readonly<Record<string, ResolvedOption>>): Table {
  const rows = Object.entries(resolved).map(([name, { value, origin, location }]): Cell[] => {
    const source = origin === "flag" || origin === "environment" ? location : origin;
    return [
      name,
      typeof value === "string" ? value : formatJson(value),
      [source, origin === "default" ? "dim" : "plain"],
    ];
  });
  return { columns, rows };
}

function resolveOptions({ layers, dataDir, baseDir, drainMs }: Config): Record<string, ResolvedOption> {
  const computed: Readonly<Record<string, unknown>> = { dataDir, baseDir, drain: formatDuration(drainMs) };
  const names = [...new Set([...Object.keys(computed), ...Object.keys(defaults), ...layers.keys()])].sort();
  return Object.fromEntries(
    names.map((name) => {
      const layer = layers.get(name);
      const value = redactValue(computed[name] ?? layer?.value ?? defaults[name], name);
      return [name, { value, origin: layer?.origin ?? "default", location: layer?.location ?? "" }];
    }),
  );
}
