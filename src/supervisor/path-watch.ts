/**
 * Watches an app's files with chokidar, because Node's recursive `fs.watch` loses track of a file when an editor or git
 * replaces it. Only loaded for `--watch`.
 */

import { existsSync, fstatSync, realpathSync, type Stats, statSync } from "node:fs";
import { isAbsolute, join, relative, resolve, sep } from "node:path";
import { type FSWatcher, watch } from "chokidar";
import type { CancelWait, Clock } from "../ports.ts";
import { messageOf } from "../primitives/errors.ts";

/** Options for `PathWatcher`. */
export interface PathWatcherOptions {
  /** Absolute paths of files and directories. */
  readonly paths: readonly string[];
  /** The `--watch-ignore` patterns. */
  readonly ignore: readonly string[];
  /** If set, only files that pass this test are watched. */
  readonly includesFile?: ((path: string) => boolean) | undefined;
  readonly dataDir: string;
  readonly clock: Clock;
  readonly warn: (line: string) => void;
  /** Called once, after the initial scan. Changes are reported from then on. */
  readonly ready: () => void;
  /** Called once per burst of changes, with one of the changed paths. */
  readonly changed: (path: string) => void;
}

/** The debounce delay. Editors write a file in several steps, and builds write many files. */
const debounceMs = 300;
const pollIntervalMs = 1_000;
const ignoredNames = ["node_modules", ".*", "*~", "*.log", "#*#"];
/** The system is out of watches or file descriptors. */
const limitCodes = ["ENOSPC", "EMFILE", "ENFILE"];

/** Watches paths for changes until it's closed. */
export class PathWatcher {
  readonly #options: PathWatcherOptions;
  readonly #isIgnored: (path: string) => boolean;
  /** The files that this process's output is redirected to, as with `> out.txt`. */
  readonly #ownOutput = [1, 2].map((file) => identityOf(fstatSync(file)));
  /** Each path's device and inode when the watcher started. */
  #identities: readonly (string | undefined)[] = [];
  #watcher: FSWatcher | undefined;
  #isPolling = false;
  #isReady = false;
  #cancelReport: CancelWait | undefined;
  #cancelCheck: CancelWait | undefined;

  constructor(options: PathWatcherOptions) {
    this.#options = options;
    this.#isIgnored = createIgnoreMatcher(options.paths, options.ignore);
    this.#start();
    this.#scheduleCheck();
  }

  close(): void {
    this.#cancelReport?.();
    this.#cancelCheck?.();
    this.#closeWatcher();
  }

  #start(): void {
    const { paths, includesFile, clock, warn, ready } = this.#options;
    const sinceMs = clock.nowMs();
    this.#closeWatcher();
    this.#identities = paths.map(identityAt);

    const watcher = watch([...paths], {
      ignored: (path, stats) =>
        this.#isIgnored(path) ||
        this.#isWrittenByKron(path, stats) ||
        (stats?.isFile() === true && includesFile?.(path) === false),
      alwaysStat: true,
      ignorePermissionErrors: true,
      ...(this.#isPolling && {
        backend: "polling",
        pollingInterval: pollIntervalMs,
        pollingBinaryInterval: pollIntervalMs,
      }),
    });
    this.#watcher = watcher;

    let isScanning = true;
    watcher.on("ready", () => {
      isScanning = false;
      if (!this.#isReady) ready();
      this.#isReady = true;
    });
    watcher.on("add", (path, stats) => {
      if (!isScanning || (stats?.ctimeMs ?? 0) > sinceMs + 1) this.#onChange(path);
    });
    watcher.on("change", (path) => this.#onChange(path)).on("unlink", (path) => this.#onChange(path));

    watcher.on("error", (error) => {
      if (this.#isPolling || !limitCodes.includes(String((error as NodeJS.ErrnoException).code))) {
        warn(`changes may be missed: ${messageOf(error)}`);
        return;
      }

      warn(
        "too many files for the system to watch, so polling once a second instead; use --watch-ignore to exclude some",
      );
      this.#isPolling = true;
      this.#start();
    });
  }

  #closeWatcher(): void {
    // It won't report anything more, so a failure to close is harmless.
    this.#watcher?.close().catch(() => undefined);
  }

  /** Whether Kron itself writes to this path. A symlink may give the data directory a second path. */
  #isWrittenByKron(path: string, stats: Stats | undefined): boolean {
    const { dataDir } = this.#options;
    if (relativeInside(dataDir, path) !== undefined) return true;
    if (stats === undefined) return false;
    if (stats.isDirectory()) return identityOf(stats) === identityAt(dataDir);
    return this.#ownOutput.includes(identityOf(stats));
  }

  #scheduleCheck(): void {
    const check = (): void => {
      const path = this.#followReplaced();
      if (path !== undefined) this.#onChange(path);
      this.#scheduleCheck();
    };
    this.#cancelCheck = this.#options.clock.wakeAfter(pollIntervalMs, check, false);
  }

  /**
   * chokidar doesn't notice when a root path is replaced with `mv` or `ln -sfn`. If one was, restarts the watcher and
   * returns that path.
   */
  #followReplaced(): string | undefined {
    const { paths } = this.#options;
    const replaced = paths.find((path, at) => ![undefined, this.#identities[at]].includes(identityAt(path)));
    if (replaced !== undefined) this.#start();
    return replaced;
  }

  #onChange(path: string): void {
    if (!this.#isReady) return;

    const { paths, clock, changed } = this.#options;
    const report = (): void => {
      // A new watcher can miss a change during its scan, so debounce again to cover it.
      if (this.#followReplaced() !== undefined) this.#onChange(path);
      // Don't report while a build has the directory deleted. The new files will trigger a report.
      else if (paths.some((root) => relativeInside(root, path) !== undefined && identityAt(root) !== undefined))
        changed(path);
    };

    this.#cancelReport?.();
    this.#cancelReport = clock.wakeAfter(debounceMs, report, false);
  }
}

/**
 * Returns a test for whether an absolute path under `paths` is ignored. A pattern without a slash matches a name at any
 * depth, and any other pattern is a path relative to the working directory. `*` and `?` match within a name, and `**`
 * matches across directories. Directories above `paths` aren't matched against names.
 */
export function createIgnoreMatcher(paths: readonly string[], patterns: readonly string[]): (path: string) => boolean {
  const trimmed = [...ignoredNames, ...patterns].map((pattern) =>
    toForwardSlashes(pattern).replace(/^\*\*\/(?=[^/]+\/?$)|(?<=.)\/$/g, ""),
  );
  const names = trimmed
    .filter((pattern) => !pattern.includes("/"))
    .map((name) => new RegExp(`(^|/)${globSource(name)}(/|$)`));
  const pathPatterns = trimmed
    .filter((pattern) => pattern.includes("/"))
    .map((pathPattern) => new RegExp(`^${globSource(toForwardSlashes(resolve(pathPattern)))}(/|$)`));

  // The working directory's path has its symlinks resolved, but the watched paths may not.
  const roots = paths.map((root) => ({ root, real: existsSync(root) ? realpathSync(root) : root }));

  return (path) => {
    const verdicts = roots.flatMap(({ root, real }) => {
      const part = relativeInside(root, path);
      if (part === undefined) return [];
      const forms = [path, join(real, part)].map(toForwardSlashes);
      const matchesPath = pathPatterns.some((pathPattern) => forms.some((form) => pathPattern.test(form)));
      return [part !== "" && (matchesPath || names.some((name) => name.test(part)))];
    });
    return verdicts.length > 0 && verdicts.every(Boolean);
  };
}

function globSource(glob: string): string {
  const sources: Readonly<Record<string, string>> = { "**/": "(.*/)?", "**": ".*", "*": "[^/]*", "?": "[^/]" };
  return glob.replace(/\*\*\/?|[*?.+^$()[\]{}|\\]/g, (token) => sources[token] ?? `\\${token}`);
}

/** Returns `path` relative to `directory`, with forward slashes, or undefined if it's outside. */
function relativeInside(directory: string, path: string): string | undefined {
  const part = toForwardSlashes(relative(directory, path));
  return /^\.\.(\/|$)/.test(part) || isAbsolute(part) ? undefined : part;
}

function toForwardSlashes(path: string): string {
  return path.replaceAll(sep, "/");
}

function identityOf({ dev, ino }: Stats): string {
  return `${dev}:${ino}`;
}

function identityAt(path: string): string | undefined {
  try {
    return identityOf(statSync(path));
  } catch {
    // It doesn't exist right now.
    return undefined;
  }
}
