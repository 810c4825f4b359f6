/** `kron config print`: prints the options of a configuration, and where each was set. Secrets are left out. */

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

/** The value of an option, and where it comes from. */
export interface ShownOption {
  readonly value: unknown;
  readonly origin: string;
  readonly place: string;
}

/** The defaults that do not depend on the runtime. */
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
  { heading: "FROM", widthMin: 10, priority: 1 },
];

/** Prints the configuration. */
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

/** The options as the user wrote them, except that those with secrets come from the redacted definition. */
function redactedOptions({ options, definition }: ConfiguredTimer): unknown {
  const { command, env, http } = scheduleOptionsOf(redactDefinition(definition), 0);
  const replaced = Object.entries({ command, env, http }).filter(
    ([name, value]) => name in options && value !== undefined,
  );
  return redacted({ ...options, ...Object.fromEntries(replaced) });
}

/** Options in one line each. */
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
