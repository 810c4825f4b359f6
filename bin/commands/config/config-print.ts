/** `kron config print`: shows each setting and where it came from, with secrets redacted. */

import type { ConfiguredTimer } from "../../../src/config/config-timers.ts";
import type { Config } from "../../../src/config/read-config.ts";
import { scheduleOptionsOf } from "../../../src/core/options/definition-options.ts";
import { formatDuration } from "../../../src/core/time/duration.ts";
import { redactDefinition, redacted } from "../../../src/core/views/redact.ts";
import { counted } from "../../../src/text/format.ts";
import { type ConfigOptions, commandConfig } from "../../connect/command-config.ts";
import type { CommandContext } from "../../context.ts";
import { jsonText } from "../../format/output.ts";
import { answer } from "../../format/print-result.ts";
import { printable } from "../../format/printable.ts";
import { type Cell, type Column, printTable, type Table } from "../../format/table.ts";

/** A setting's value and where it came from. */
export interface ShownOption {
  readonly value: unknown;
  readonly origin: string;
  readonly place: string;
}

/** The defaults that are known without starting a runtime. */
const defaults: Readonly<Record<string, unknown>> = {
  durability: "always",
  profile: "standard",
  concurrency: 64,
  maxWaiting: "as memory allows",
  snapshot: "auto",
  timezone: "UTC",
  logLevel: "info",
};
const columns: readonly Column[] = [
  { heading: "OPTION" },
  { heading: "VALUE", widthMin: 12 },
  { heading: "SOURCE", widthMin: 10, priority: 1 },
];

/** Prints the resolved configuration and the timers that it declares. */
export async function configPrint(context: CommandContext, options: ConfigOptions): Promise<void> {
  const { output } = context;
  const config = await commandConfig(context, options);
  const shown = shownOptions(config);
  const timers = Object.fromEntries(config.timers.map((timer) => [timer.id, redactedOptions(timer)]));
  const { file = null, source, dataDir } = config;
  answer({ ...context, dataDir }, { file, source, options: shown, timers }, () => {
    output.line(`file: ${file === null ? "none" : printable(file)}`);
    output.line();
    printTable(output, optionsTable(shown));
    output.line();
    output.line(`${counted(config.timers.length, "timer")}${config.timers.length > 0 ? ":" : ""}`);
    for (const [id, timer] of Object.entries(timers)) output.line(`  ${printable(id)}  ${jsonText(timer)}`);
  });
}

/** Returns the options as the user wrote them, substituting the redacted version of any that can hold secrets. */
function redactedOptions({ options, definition }: ConfiguredTimer): unknown {
  const { command, env, http } = scheduleOptionsOf(redactDefinition(definition), 0);
  const replaced = Object.entries({ command, env, http }).filter(
    ([name, value]) => name in options && value !== undefined,
  );
  return redacted({ ...options, ...Object.fromEntries(replaced) });
}

/** Builds a table with one row per setting. */
export function optionsTable(shown: Readonly<Record<string, ShownOption>>): Table {
  const rows = Object.entries(shown).map(([name, { value, origin, place }]): Cell[] => {
    const from = origin === "flag" || origin === "environment" ? place : origin;
    return [name, typeof value === "string" ? value : jsonText(value), [from, origin === "default" ? "dim" : "plain"]];
  });
  return { columns, rows };
}

function shownOptions({ layers, dataDir, baseDir, drainMs }: Config): Record<string, ShownOption> {
  const computed: Readonly<Record<string, unknown>> = { dataDir, baseDir, drain: formatDuration(drainMs) };
  const names = [...new Set([...Object.keys(computed), ...Object.keys(defaults), ...layers.keys()])].sort();
  return Object.fromEntries(
    names.map((name) => {
      const layer = layers.get(name);
      const value = redacted(computed[name] ?? layer?.value ?? defaults[name], name);
      return [name, { value, origin: layer?.origin ?? "default", place: layer?.place ?? "" }];
    }),
  );
}
