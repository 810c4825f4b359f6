/** Loads and validates the configuration, merging flags, environment variables, and the config file. */

import { isUtf8 } from "node:buffer";
import { readFileSync, realpathSync, statSync } from "node:fs";
import { createRequire } from "node:module";
import { dirname, extname, join, resolve } from "node:path";
import { pathToFileURL } from "node:url";
import { type LogLevel, logLevels } from "../core/model/runs/run-details.ts";
import {
  defaultDrainMs,
  optionHint,
  parseChoice,
  parseDrain,
  parseNonEmptyString,
  toNumberIfNumeric,
} from "../core/options/option-parser.ts";
import type { Zones } from "../core/time/zone.ts";
import { rejectZoneAbbreviation } from "../core/time/zone-abbreviations.ts";
import { dataDirectory } from "../disk/ownership.ts";
import { Recurrences } from "../engine/scheduling/recurrences.ts";
import type { Clock } from "../ports.ts";
import { describe, quote } from "../primitives/describe.ts";
import { codeOf, isKronError, KronError, messageOf } from "../primitives/errors.ts";
import { isPlainObject } from "../primitives/guards.ts";
import type { Environment } from "../runners/environment.ts";
import { decodeText, undecodable } from "../system/decode-text.ts";
import { installSpecifier } from "../system/version.ts";
import { systemZones } from "../system/zone-source.ts";
import { type ConfigProblem, type ConfiguredTimer, parseConfigTimers } from "./config-timers.ts";
import { parseJsonConfig } from "./json-config.ts";
import { type KronOptions, kronOptionNames, parseKronOptions, type RuntimeOptions } from "./kron-options.ts";

/** Where a value came from. */
type ConfigOrigin = "flag" | "environment" | "file" | "default";

/** An option that can also be set with a flag or an environment variable. */
interface OverridableOption {
  readonly option: string;
  readonly flag: string;
  readonly variable: string;
  readonly isInteger?: boolean;
}

/** Flag values, keyed by option name. */
export type ConfigFlags = Readonly<Record<string, string | undefined>>;

/** The options that have a flag and an environment variable. */
export const overridableOptions: readonly OverridableOption[] = [
  { option: "dataDir", flag: "--data-dir", variable: "KRON_HOME" },
  { option: "timezone", flag: "--tz", variable: "KRON_TZ" },
  { option: "logLevel", flag: "--log-level", variable: "KRON_LOG_LEVEL" },
  { option: "concurrency", flag: "--concurrency", variable: "KRON_CONCURRENCY", isInteger: true },
  { option: "durability", flag: "--durability", variable: "KRON_DURABILITY" },
  { option: "profile", flag: "--profile", variable: "KRON_PROFILE" },
  { option: "metrics", flag: "--metrics", variable: "KRON_METRICS" },
  { option: "drain", flag: "--drain", variable: "KRON_DRAIN" },
];

/** An option's value, and where it was set. */
export interface LayeredValue {
  readonly value: unknown;
  readonly origin: ConfigOrigin;
  /** The name to show in errors: `--drain`, `KRON_DRAIN`, or the option's own name. */
  readonly location: string;
}

export interface ConfigRequest extends ConfigSearch {
  readonly flags: ConfigFlags;
  readonly environment: Environment;
}

/** A validated configuration with its paths resolved. */
export interface Config extends ValidatedConfig {
  /** An absolute path. A relative path in the config file is resolved against that file's directory. */
  readonly dataDir: string;
  /** An absolute path. Defaults to the config file's directory, or the working directory if there's no file. */
  readonly baseDir: string;
  /** Identifies who owns the declared timers: the config's `name`, or else its file path. */
  readonly source: string;
}

/** Loads and validates the configuration. Rejects with `KRON_CONFIG_INVALID`, whose details list every problem. */
export async function readConfig(request: ConfigRequest): Promise<Config> {
  const { path, flags, environment, directory, clock } = request;
  const loaded = await loadConfigFile({ path, directory, clock });
  const file = loaded?.file;
  const validated = validateConfig({ file, exported: loaded?.exported, flags, environment }, systemZones());

  const configDirectory = file === undefined ? directory : dirname(file);
  const baseFor = (name: string): string =>
    validated.layers.get(name)?.origin === "file" ? configDirectory : directory;
  const { dataDir, baseDir } = validated.runtime;

  return {
    ...validated,
    dataDir: dataDirectory(resolve(baseFor("dataDir"), dataDir ?? ".kron")),
    baseDir: resolve(configDirectory, baseDir ?? "."),
    source: validated.name ?? file ?? directory,
  };
}

interface ConfigLayers {
  /** The config file's path, if there is one. */
  readonly file: string | undefined;
  /** The config file's export, if there is one. */
  readonly exported: unknown;
  readonly flags: ConfigFlags;
  readonly environment: Environment;
}

export interface ValidatedConfig {
  readonly file: string | undefined;
  readonly name: string | undefined;
  /** Every option that is set, except the timers. */
  readonly layers: ReadonlyMap<string, LayeredValue>;
  /** Options for `new Kron()`, with paths still unresolved. */
  readonly runtime: RuntimeOptions;
  readonly timezone: string | undefined;
  readonly logLevel: LogLevel | undefined;
  readonly drainMs: number;
  readonly timers: readonly ConfiguredTimer[];
}

const runtimeNames: readonly (keyof RuntimeOptions)[] = [
  ...(["dataDir", "baseDir", "durability", "profile", "concurrency", "maxBacklog"] as const),
  ...(["notify", "checkpoint", "history", "output", "threads", "snapshot", "metrics"] as const),
];
const configOnlyNames = ["name", "timezone", "logLevel", "drain", "timers"] as const;
const names: ReadonlySet<string> = new Set([...runtimeNames, ...configOnlyNames]);

/**
 * Validates a configuration. Throws `KRON_CONFIG_INVALID` with
 * `details: { file, problems: [{ path, message, hint? }] }`.
 */
export function validateConfig({ file, exported, flags, environment }: ConfigLayers, zones: Zones): ValidatedConfig {
  const problems: ConfigProblem[] = [];
  const attempt = <Value>(path: string, parse: () => Value): Value | undefined => {
    try {
      return parse();
    } catch (error) {
      if (!isKronError(error)) throw error;
      problems.push({ path: narrowPath(path, error), message: error.message, ...(error.hint && { hint: error.hint }) });
      return undefined;
    }
  };

  const fileOptions = exported ?? {};
  if (!isPlainObject(fileOptions)) {
    const message = `Expected the configuration to be a plain object, got ${describe(fileOptions)}`;
    const hint = "Use export default defineConfig({ … }) or module.exports = { … }";
    throw invalidConfigError(file, [{ path: "default", message, hint }]);
  }
  problems.push(...findUnknownOptions(fileOptions));

  const layers = mergeLayers(flags, environment, fileOptions);
  const runtime: Record<string, unknown> = {};
  for (const name of runtimeNames) {
    const layer = layers.get(name);
    if (layer === undefined) continue;
    runtime[name] = layer.value;
    attempt(layer.location, () =>
      parseKronOptions({ [name]: layer.value } as KronOptions, (option) => (option === name ? layer.location : option)),
    );
  }

  const parseOption = <Value>(name: string, parse: (value: unknown, label: string) => Value): Value | undefined => {
    const layer = layers.get(name);
    return layer === undefined ? undefined : attempt(layer.location, () => parse(layer.value, layer.location));
  };
  const timezone = parseOption("timezone", (value, label) => {
    const { name } = zones.get(parseNonEmptyString(value, label), label);
    rejectZoneAbbreviation(name, label);
    return name;
  });
  const config = {
    file,
    layers,
    runtime,
    timezone,
    name: parseOption("name", parseNonEmptyString),
    logLevel: parseOption("logLevel", (value, label) => parseChoice(lowerCase(value), label, logLevels)),
    drainMs: parseOption("drain", parseDrain) ?? defaultDrainMs,
  };

  const { timers, problems: timerProblems } = parseConfigTimers(fileOptions.timers, timezone, new Recurrences(zones));
  problems.push(...timerProblems);
  if (problems.length > 0) throw invalidConfigError(file, problems);

  return { ...config, layers: new Map([...layers].filter(([name]) => name !== "timers")), timers };
}

/**
 * Merges the layers. Flags override environment variables, which override the file. An empty variable counts as unset.
 */
function mergeLayers(
  flags: ConfigFlags,
  environment: Environment,
  file: Readonly<Record<string, unknown>>,
): ReadonlyMap<string, LayeredValue> {
  const options = new Map<string, LayeredValue>();
  for (const [option, value] of Object.entries(file)) {
    if (value !== undefined) options.set(option, { value, origin: "file", location: option });
  }

  for (const { option, flag, variable, isInteger } of overridableOptions) {
    const isFlag = flags[option] !== undefined;
    const text = isFlag ? flags[option] : environment[variable];
    if (text === undefined || (text === "" && !isFlag)) continue;

    const origin = isFlag ? "flag" : "environment";
    const location = isFlag ? flag : variable;
    options.set(option, { value: isInteger === true ? toNumberIfNumeric(text) : text, origin, location });
  }
  return options;
}

function findUnknownOptions(fileOptions: Readonly<Record<string, unknown>>): ConfigProblem[] {
  return Object.keys(fileOptions)
    .filter((name) => !names.has(name))
    .map((name) => {
      const hint = kronOptionNames.has(name)
        ? "This option can only be passed to kron.configure(), not set in a config file"
        : optionHint(name, names);
      return { path: name, message: `Unknown config option: ${quote(name)}`, hint };
    });
}

/**
 * Narrows a location in the file, such as `checkpoint` to `checkpoint.every`. Flag and variable names are returned
 * unchanged.
 */
function narrowPath(location: string, { details }: KronError): string {
  const option = details?.option;
  return typeof option === "string" && (option.startsWith(`${location}.`) || option.startsWith(`${location}[`))
    ? option
    : location;
}

function lowerCase(value: unknown): unknown {
  return typeof value === "string" ? value.toLowerCase() : value;
}

function invalidConfigError(file: string | undefined, problems: readonly ConfigProblem[]): KronError {
  const [first] = problems;
  const more = problems.length > 1 ? ` and ${problems.length - 1} more` : "";
  const where = file === undefined ? "the configuration" : file;
  return new KronError("KRON_CONFIG_INVALID", `${where}: ${first?.path}: ${first?.message}${more}`, {
    ...(first?.hint !== undefined && problems.length === 1 && { hint: first.hint }),
    details: { file, problems },
  });
}

interface LoadedFile {
  /** With symbolic links resolved. */
  readonly file: string;
  readonly exported: unknown;
}

/** Where to look for a config file, and the clock for its load timeout. */
interface ConfigSearch {
  /** An explicit file, or undefined to search `directory`. */
  readonly path: string | undefined;
  readonly directory: string;
  readonly clock: Clock;
}

/** Config file names, in the order that error messages list them. */
const configNames: readonly string[] = ["kron.config.ts", "kron.config.js", "kron.config.mjs", "kron.config.json"];

const maxLoadMs = 30_000;
const worldWritable = 0o002;
let loadCount = 0;

/**
 * Finds and loads `kron.config.{ts,js,mjs,json}`, if there is one. Rejects a world-writable file, because it controls
 * what Kron executes.
 */
export async function loadConfigFile({ path, directory, clock }: ConfigSearch): Promise<LoadedFile | undefined> {
  const found = path === undefined ? findConfigFile(directory) : resolve(directory, path);
  if (found === undefined) return undefined;
  const file = checkConfigFile(found);
  return { file, exported: await importConfig(file, clock) };
}

function findConfigFile(directory: string): string | undefined {
  const [first, second] = configNames.filter((name) => statSync(join(directory, name), { throwIfNoEntry: false }));
  if (second === undefined) return first === undefined ? undefined : join(directory, first);
  throw configFileError(directory, `Found more than one config file in ${directory}: ${first} and ${second}`, {
    hint: "Choose one with --config",
  });
}

function checkConfigFile(path: string): string {
  const stats = statSync(path, { throwIfNoEntry: false });
  if (stats === undefined) throw configFileError(path, `Config file not found: ${path}`);
  if (!stats.isFile()) throw configFileError(path, `${path} is not a regular file`);
  if (process.platform !== "win32" && (stats.mode & worldWritable) !== 0) {
    throw configFileError(path, `Cannot load ${path} because it's world-writable`, {
      hint: `chmod o-w ${path}`,
    });
  }

  const extension = extname(path).toLowerCase();
  if (![".ts", ".js", ".mjs", ".cjs", ".json", ".mts"].includes(extension)) {
    throw configFileError(path, `Expected a .ts, .js, .mjs, or .json config file, got ${extension || "no extension"}`);
  }

  return realpathSync(path);
}

async function importConfig(file: string, clock: Clock): Promise<unknown> {
  if (/\.json$/i.test(file)) return readJsonConfig(file);
  // Node.js reads a module as UTF-8, and silently replaces whatever isn't.
  if (!isUtf8(readFileSync(file))) throw configFileError(file, `${file} ${undecodable}`);
  if (/\.m?ts$/.test(file) && !process.features.typescript) {
    throw configFileError(file, `Cannot load ${file}: this build of Node.js can't strip TypeScript's types`, {
      hint: "Use an official build of Node.js, or write the config as kron.config.mjs or kron.config.json",
    });
  }

  // Bust both module caches: CommonJS caches by path, and ESM by URL.
  delete createRequire(import.meta.url).cache[file];
  loadCount += 1;
  const url = `${pathToFileURL(file).href}?load=${loadCount}`;

  try {
    const loaded: unknown = await withLoadTimeout(clock, import(url) as Promise<unknown>, file);
    return exportOf(loaded, file);
  } catch (cause) {
    if (cause instanceof KronError) throw cause;
    throw loadError(file, cause);
  }
}

function readJsonConfig(file: string): unknown {
  const text = decodeText(readFileSync(file));
  if (text === undefined) throw configFileError(file, `${file} ${undecodable}`);

  try {
    return parseJsonConfig(text);
  } catch (cause) {
    throw configFileError(file, `Invalid JSON in ${file}: ${(cause as Error).message}`, { cause });
  }
}

function exportOf(loaded: unknown, file: string): unknown {
  const { default: exported, config } = loaded as { readonly default?: unknown; readonly config?: unknown };
  const found = exported ?? config;
  if (found !== undefined) return found;
  throw configFileError(file, `${file} has no default export`, {
    hint: "Use export default defineConfig({ … })",
  });
}

function loadError(file: string, cause: unknown): KronError {
  const message = messageOf(cause);
  const options = { cause, hint: loadHint(file, cause) };
  return configFileError(file, `Cannot load ${file}: ${message}`, options);
}

function loadHint(file: string, cause: unknown): string | undefined {
  const message = messageOf(cause);
  if (codeOf(cause) === "ERR_MODULE_NOT_FOUND" && message.includes("'kron-scheduler'"))
    return `Run \`npm install ${installSpecifier()}\` in ${dirname(file)}, or export the object without defineConfig()`;

  const isModuleSyntax = /^(Cannot use import statement outside a module|Unexpected token 'export')/.test(message);
  if (!isModuleSyntax || !/\.[jt]s$/.test(file)) return undefined;
  return "Your package.json makes it CommonJS. Run `npm pkg set type=module`, or write it as kron.config.mjs";
}

function withLoadTimeout<Value>(clock: Clock, promise: Promise<Value>, file: string): Promise<Value> {
  return new Promise((resolvePromise, reject) => {
    const cancelWait = clock.wakeAfter(maxLoadMs, () =>
      reject(configFileError(file, `Timed out loading ${file} after ${maxLoadMs / 1_000} s`)),
    );
    promise.then(resolvePromise, reject).finally(cancelWait);
  });
}

function configFileError(
  file: string,
  message: string,
  { hint, cause }: { readonly hint?: string | undefined; readonly cause?: unknown } = {},
): KronError {
  return new KronError("KRON_CONFIG_INVALID", message, {
    ...(hint !== undefined && { hint }),
    cause,
    details: { file, problems: [{ path: "", message, ...(hint !== undefined && { hint }) }] },
  });
}
