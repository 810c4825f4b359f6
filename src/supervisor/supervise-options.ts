/** Parses the `kron supervise` command-line options into settings. */

import { availableParallelism } from "node:os";
import { basename, resolve } from "node:path";
import { numberIn, optionError, readChoice, readCount, readSize, readText } from "../core/options/option-parser.ts";
import { parseDuration } from "../core/time/duration.ts";
import { KronError } from "../primitives/errors.ts";
import { type ChildPolicy, defaultChildPolicy, restartPolicies } from "./child/child.ts";
import { linkedDirectory, resolveLinked } from "./linked-directory.ts";

/** The raw command-line options. */
export interface SuperviseOptions {
  readonly instances?: string | undefined;
  readonly watch?: boolean | undefined;
  readonly watchPath?: readonly string[] | undefined;
  readonly watchIgnore?: readonly string[] | undefined;
  readonly maxMemory?: string | undefined;
  readonly waitReady?: boolean | undefined;
  readonly readyTimeout?: string | undefined;
  readonly restart?: string | undefined;
  readonly maxRestarts?: string | undefined;
  readonly restartDelay?: string | undefined;
  readonly nodeArg?: readonly string[] | undefined;
}

/** How an app is supervised. */
export interface SuperviseSettings {
  /** The absolute path of the app's entry point, or a command's program name. Symlinks aren't resolved. */
  readonly script: string;
  /** Whether the app is a command that starts Node, such as `npm start`. */
  readonly isCommand: boolean;
  /** Each process's working directory. Symlinks aren't resolved. */
  readonly workingDirectory: string;
  readonly args: readonly string[];
  /** Options for Node itself. */
  readonly nodeArgs: readonly string[];
  readonly instances: number;
  /** Absolute paths that trigger a reload when they change. Undefined if nothing is watched. */
  readonly watchPaths: readonly string[] | undefined;
  /** True for a plain `--watch`. An app that writes data into its own directory would otherwise reload forever. */
  readonly isWatchingCodeOnly: boolean;
  /** Patterns for names and paths that aren't watched. */
  readonly watchIgnore: readonly string[];
  /** An instance is reloaded when its resident memory exceeds this. Undefined means no limit. */
  readonly maxMemoryBytes: number | undefined;
  readonly policy: ChildPolicy;
}

/** Programs that start Node.js, and can be supervised in place of a script. */
export const nodeCommands = ["npm", "npx", "pnpm", "yarn", "node"];
const instancesMax = 64;
const timeoutMsMax = 86_400_000;
const restartsMax = 1_000_000;
const memoryBytesMin = 16 * 1024 * 1024;

/** Parses the options. Throws `KRON_OPTION_INVALID` or `KRON_DURATION_INVALID`, naming the offending option. */
export function readSuperviseOptions(
  script: string,
  args: readonly string[],
  options: SuperviseOptions,
  node: { readonly version: string; readonly stripsTypes: boolean },
): SuperviseSettings {
  const workingDirectory = linkedDirectory(readText(script, "the app"));
  const isCommand = nodeCommands.includes(basename(script));
  const path = isCommand ? script : resolveLinked(workingDirectory, script);
  const watchPaths = options.watchPath ?? [];
  const isWatched = options.watch === true || watchPaths.length > 0;
  return {
    script: path,
    isCommand,
    workingDirectory,
    args,
    nodeArgs: [...typescriptArgs(path, options.nodeArg ?? [], node), ...(options.nodeArg ?? [])],
    instances: options.instances === undefined ? 1 : readInstances(options.instances),
    watchPaths: isWatched ? readWatchPaths(isCommand ? workingDirectory : resolve(path, ".."), watchPaths) : undefined,
    isWatchingCodeOnly: watchPaths.length === 0,
    watchIgnore: readWatchIgnore(options.watchIgnore ?? [], isWatched),
    maxMemoryBytes:
      options.maxMemory === undefined ? undefined : readSize(options.maxMemory, "--max-memory", memoryBytesMin),
    policy: readPolicy(options),
  };
}

function readPolicy(options: SuperviseOptions): ChildPolicy {
  const { restart, maxRestarts, restartDelay, readyTimeout } = options;
  const wait = (value: string | undefined, what: string, otherwiseMs: number): number =>
    value === undefined ? otherwiseMs : parseDuration(value, what, { minMs: 1, maxMs: timeoutMsMax });
  const standard = defaultChildPolicy;
  return {
    ...standard,
    restart: readChoice(restart ?? standard.restart, "--restart", restartPolicies),
    restartsMax: readCount(numberIn(maxRestarts) ?? standard.restartsMax, "--max-restarts", 0, restartsMax),
    backoffBaseMs: wait(restartDelay, "--restart-delay", standard.backoffBaseMs),
    readyTimeoutMs: wait(readyTimeout, "--ready-timeout", standard.readyTimeoutMs),
    waitReady: options.waitReady === true,
  };
}

function readWatchPaths(folder: string, paths: readonly string[]): readonly string[] {
  if (paths.length === 0) return [folder];
  return paths.map((path) => resolve(readText(path, "--watch-path")));
}

function readWatchIgnore(patterns: readonly string[], isWatched: boolean): readonly string[] {
  if (patterns.length > 0 && !isWatched) {
    throw optionError("--watch-ignore", "--watch-ignore requires --watch or --watch-path", "Add --watch");
  }
  return patterns.map((pattern) => readText(pattern, "--watch-ignore"));
}

/** As in pm2, `max` and 0 mean one instance per CPU, and -1 means one fewer. */
function readInstances(text: string): number {
  if (!/^(max|0|-[1-9]\d?)$/.test(text)) return readCount(numberIn(text), "--instances", 1, instancesMax);
  return Math.max(1, Math.min(instancesMax, availableParallelism() + (Number(text) || 0)));
}

/**
 * Returns the Node arguments needed for a TypeScript entry point. Node 22.18, 23.6 and later strip types by default, and 22.6 onward needs
 * a flag. Returns nothing if `nodeArgs` already sets up a loader.
 */
function typescriptArgs(
  script: string,
  nodeArgs: readonly string[],
  node: { readonly version: string; readonly stripsTypes: boolean },
): readonly string[] {
  if (!/\.[cm]?ts$/.test(script) || node.stripsTypes) return [];
  if (nodeArgs.some((arg) => /^(--import|--loader|--experimental-loader|--require|-r)(=|$)/.test(arg))) return [];
  const [major = 0, minor = 0] = node.version.replace(/^v/, "").split(".").map(Number);
  if (major > 22 || (major === 22 && minor >= 6)) return ["--experimental-strip-types"];
  throw new KronError("KRON_OPTION_INVALID", `Node ${node.version} can't run TypeScript directly`, {
    hint: "Compile it to JavaScript, use Node 22.18 or later, or pass --node-arg=--import=tsx",
    details: { option: "the app" },
  });
}
