/** The context of every command: its directory, its output, and the time. */

import { numberIn, readCount as readWhole } from "../src/core/options/option-parser.ts";
import { parseInstant } from "../src/core/time/instant.ts";
import { dataDirectory } from "../src/journal/fs/ownership.ts";
import type { Progress } from "../src/ports.ts";
import { backgroundOf, type ColourDepth, colourDepth, hasUnicode } from "../src/text/palette.ts";
import { CommandError, ExitCode } from "./exit-codes.ts";
import { Output } from "./format/output.ts";

/** The options that all commands share, as commander returns them. */
export interface SharedOptions {
  readonly dataDir?: string;
  readonly store?: string;
  readonly json?: boolean;
  readonly jsonl?: boolean;
  /** True when `--color` was given, false when `--no-color` was. */
  readonly color?: boolean;
  readonly tz?: string;
  readonly utc?: boolean;
  readonly now?: string;
  readonly offline?: boolean;
  readonly progress?: boolean;
}

/** The options of one command: those with a value, and flags. Each command group defines its own in `group.ts`. */
export type Options<Text extends string, Flag extends string = never> = {
  readonly [Name in Text]?: string;
} & { readonly [Name in Flag]?: boolean };

/** The context of one command. */
export interface CommandContext {
  /** The command without the program: `timer add`. */
  readonly name: string;
  /** Whether it was called as `kron job`. Then it prints the labels of Kron for Python. */
  readonly isPython?: boolean;
  /** Not used if `store` is set. */
  readonly dataDir: string;
  /** The PostgreSQL URL from `--store`. */
  readonly store?: string | undefined;
  readonly output: Output;
  /** The current time, in epoch milliseconds. Call it after an answer has arrived, which can take seconds. */
  readonly nowMs: () => number;
  /** The zone of `--tz`, `--utc` or `KRON_TZ`; undefined without them. */
  readonly zoneName: string | undefined;
  /** Whether to read only files, even if there is a runtime. */
  readonly isOffline: boolean;
  /** Receives the progress of long work. */
  readonly progress: Progress;
}

/** For terminals that do not report their width, such as some serial ones. */
const widthUnknown = 80;

/** The version of the JSON of all commands. It changes when a field is renamed or removed. */
export const jsonVersion = 1;

/** Reads the shared options. Throws `KRON_OPTION_INVALID` and a `CommandError`. */
export function makeContext(options: SharedOptions, name = ""): CommandContext {
  const output = makeOutput(options);
  return {
    name,
    dataDir: dataDirectory(options.dataDir),
    store: options.store,
    output,
    progress: output.progress,
    nowMs: clockOf(options),
    zoneName: zoneNameOf(options),
    isOffline: options.offline === true,
  };
}

/** Whether the timers are those of the default directory, as neither an option nor `KRON_HOME` says where they are. */
export function namesNoPlace({ dataDir, store }: SharedOptions): boolean {
  return dataDir === undefined && store === undefined && !process.env.KRON_HOME;
}

function clockOf({ now }: SharedOptions): () => number {
  if (now === undefined) return () => Date.now();
  const nowMs = parseInstant(now, "--now");
  return () => nowMs;
}

function zoneNameOf({ tz, utc }: SharedOptions): string | undefined {
  if (utc !== true) return tz ?? (process.env.KRON_TZ || undefined);
  if (tz === undefined) return "UTC";
  throw new CommandError(ExitCode.USAGE, "--utc and --tz cannot be used together");
}

/** The output for `options`, which need not be checked yet. */
export function makeOutput(options: SharedOptions): Output {
  const { stdout, stderr, env } = process;
  const depth = (isTerminal: boolean): ColourDepth => colourDepth(env, isTerminal, options.color);
  const isLines = options.jsonl === true;
  const isJson = isLines || options.json === true;
  const canRedraw = stderr.isTTY === true && env.TERM !== "dumb";
  return new Output({
    isJson,
    isLines,
    depth: depth(stdout.isTTY === true),
    messageDepth: depth(stderr.isTTY === true),
    background: backgroundOf(env),
    width: stdout.isTTY === true ? stdout.columns || widthUnknown : undefined,
    messageWidth: canRedraw ? stderr.columns || widthUnknown : undefined,
    showsProgress: !isJson && (canRedraw || options.progress === true),
    isUnicode: hasUnicode(env),
  });
}

/** A whole number from `min` to `max`, or `fallback` without the option. Throws `KRON_OPTION_INVALID`. */
export function readCount(
  text: string | undefined,
  option: string,
  fallback: number,
  min: number,
  max: number,
): number {
  return text === undefined ? fallback : readWhole(numberIn(text), option, min, max);
}
