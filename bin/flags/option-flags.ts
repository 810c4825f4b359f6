/** The flags for timer and job options, derived from the options table. */

import { Option } from "commander";
import { jobOptions, timerOptions } from "../../src/core/options/option-table.ts";
import type { OptionSpec, OptionType } from "../../src/core/options/option-types.ts";
import { parseCalendarInterval } from "../../src/core/time/calendar.ts";
import { parseLocalSecond } from "../../src/core/time/instant.ts";
import { unreachable } from "../../src/primitives/assert.ts";
import type { RawOptions } from "../../src/primitives/guards.ts";
import { capitalize } from "../../src/text/prose.ts";
import type { KronCommand } from "../command.ts";
import { CommandError, ExitCode } from "../exit-codes.ts";
import { parsePayloadOption } from "./payload-json.ts";

/** The values of a command's flags, as commander returns them. */
export type FlagValues = Readonly<Record<string, unknown>>;

/** A flag, and the option or property that it sets. */
interface Flag {
  /** Such as `--retry-base`. */
  readonly long: string;
  readonly option: string;
  readonly property: string | undefined;
  readonly type: Exclude<OptionType, { readonly kind: "object" | "either" }>;
  readonly spec: OptionSpec;
}

const allFlags = Object.entries({ ...timerOptions, ...jobOptions }).flatMap(([option, spec]) => flagsFor(spec, option));
const flagsByPath = new Map(allFlags.map(({ option, property, long }) => [pathOf(option, property), long]));

/** Adds the flags for the named options to `command`. */
export function addOptionFlags(command: KronCommand, names: readonly string[], showsDefaults = true): KronCommand {
  for (const flag of allFlags) if (names.includes(flag.option)) addFlag(command, flag, showsDefaults);
  return command;
}

/**
 * Converts flags to the options they set. The caller validates the result. Throws a `CommandError` for a malformed pair
 * or JSON value.
 */
export function optionsFromFlags(values: FlagValues): RawOptions {
  const options: Record<string, unknown> = {};
  for (const flag of allFlags) {
    const { long, option, property } = flag;
    const raw = values[new Option(long).attributeName()];
    if (raw === undefined) continue;
    const value = parseFlag(flag, raw);
    options[option] = property === undefined ? value : { ...(options[option] as RawOptions), [property]: value };
  }
  return options;
}

/** Names an option in error messages: `retry.base` is `--retry-base`. */
export function flagForOption(path: string): string {
  if (path === "timezone") return "--tz";
  return path === "command" ? "a command" : (flagsByPath.get(path) ?? defaultFlag(path));
}

/** Whether `--tz` is an interval's own zone. Otherwise, it only says how to display times. */
export function isCalendarInterval({ every, starts }: RawOptions): boolean {
  // A local time needs the zone, and the parser can then catch `1m` that was meant as a month.
  if (every !== undefined && parseLocalSecond(starts, "--starts") !== undefined) return true;

  const interval = parseCalendarInterval(every);
  return interval !== undefined && (starts !== undefined || interval.unit === "month");
}

/** Makes `zoneName` the zone of an `--at` that has no offset. */
export function withZoneForAt(options: RawOptions, zoneName: string | undefined): RawOptions {
  const isLocal = parseLocalSecond(options.at, "--at") !== undefined;
  return isLocal && zoneName !== undefined ? { ...options, timezone: zoneName } : options;
}

function flagsFor(spec: OptionSpec, option: string, property?: string): Flag[] {
  const { type, flag = defaultFlag(pathOf(option, property)) } = spec;
  if (flag === false) return [];
  if (type.kind === "either") return flagsFor({ ...spec, type: type.full }, option, property);
  if (type.kind === "object")
    return Object.entries(type.properties).flatMap(([name, inner]) => flagsFor(inner, option, name));
  return [{ long: flag, option, property, type, spec }];
}

function pathOf(option: string, property: string | undefined): string {
  return property === undefined ? option : `${option}.${property}`;
}

function defaultFlag(path: string): string {
  return `--${path.replaceAll(".", "-").replaceAll(/[A-Z]/g, "-$&").toLowerCase()}`;
}

function addFlag(command: KronCommand, { long, type, spec }: Flag, showsDefault: boolean): KronCommand {
  const { requires } = spec;
  const help = showsDefault ? spec.help : spec.help.replace(/ \(default: [^()]*\)$/, "");
  // Cron options have their own heading, and `kron explain` takes them without a --cron flag.
  const description =
    requires === undefined || requires === "cron" ? capitalize(help) : `With ${flagForOption(requires)}: ${help}`;
  switch (type.kind) {
    case "boolean":
      return command.option(long, description);
    case "duration":
    case "size":
    case "json":
      return command.option(`${long} <${type.kind}>`, description);
    case "integer":
      return command.option(`${long} <${type.min < 0 ? "integer" : "count"}>`, description);
    case "string":
      return command.option(`${long} <${type.label}>`, description);
    case "choice":
      return command.choice(`${long} <${type.label}>`, description, type.choices);
    case "list":
    case "map":
      return command.repeatableOption(`${long} <${type.label}>`, `${description} (repeatable)`);
    default:
      return unreachable(type);
  }
}

function parseFlag({ long, type }: Flag, value: unknown): unknown {
  // Anything that isn't an integer stays a string, so that the option's parser reports it.
  if (type.kind === "integer") return /^-?\d{1,16}$/.test(value as string) ? Number(value) : value;
  if (type.kind === "json") return parsePayloadOption(value as string, long);
  if (type.kind !== "map") return value;
  return Object.fromEntries((value as readonly string[]).map((pair) => parsePair(pair, type.separator, long)));
}

function parsePair(text: string, separator: string, flag: string): [name: string, value: string] {
  const at = text.indexOf(separator);
  if (at > 0) return [text.slice(0, at).trim(), separator === ":" ? text.slice(at + 1).trim() : text.slice(at + 1)];
  // Don't echo the text, which may be a misplaced secret.
  const example = separator === ":" ? '"accept: text/plain"' : "PORT=8080";
  throw new CommandError(ExitCode.USAGE, `Expected ${flag} to be a name and a value, such as ${flag} ${example}`);
}
