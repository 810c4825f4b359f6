/**
 * Watches the files of an app with chokidar. Node's own recursive `fs.watch` loses a file that an editor or git replaces. This file is
 * loaded only for `--watch`.
 */

import { existsSync, fstatSync, realpathSync, type Stats, statSync } from "node:fs";
import { isAbsolute, join, relative, resolve, sep } from "node:path";
import { type FSWatcher, watch } from "chokidar";
import type { CancelWait, Clock } from "../ports.ts";
import { messageOf } from "../primitives/errors.ts";

/** What is watched. */
export interface PathWatchOptions {
  /** Absolute paths of files and folders. */
  readonly paths: readonly string[];
  /** The patterns of `--watch-ignore`. */
  readonly ignore: readonly string[];
  /** If given, only files that pass this test are watched. */
  readonly includesFile?: ((path: string) => boolean) | undefined;
  readonly dataDir: string;
  readonly clock: Clock;
  readonly warn: (line: string) => void;
  /** Called once, when all files are known. Changes count from then on. */
  readonly ready: () => void;
  /** Called with one changed path, once for many changes. */
  readonly changed: (path: string) => void;
}

/** Quiet time before a report: editors write a file in several steps, builds write many files. */
const quietMs = 300;
const checkMs = 1_000;
const ignoredNames = ["node_modules", ".*", "*~", "*.log", "#*#"];
/** The system has no more watches or file descriptors. */
const limitCodes = ["ENOSPC", "EMFILE", "ENFILE"];

/** Watches until it is closed. */
export class PathWatch {
  readonly #options: PathWatchOptions;
  readonly #isIgnored: (path: string) => boolean;
  /** The files of this process's output, as with `> out.txt`. */
  readonly #ownOutput = [1, 2].map((file) => identityOf(fstatSync(file)));
  /** What each of the paths was when the watcher began. */
  #identities: readonly (string | undefined)[] = [];
  #watcher: FSWatcher | undefined;
  #isPolling = false;
  #isReady = false;
  #cancelReport: CancelWait | undefined;
  #cancelCheck: CancelWait | undefined;

  constructor(options: PathWatchOptions) {
    this.#options = options;
    this.#isIgnored = ignoredPaths(options.paths, options.ignore);
    this.#begin();
    this.#checkLater();
  }

  close(): void {
    this.#cancelReport?.();
    this.#cancelCheck?.();
    this.#closeWatcher();
  }

  #begin(): void {
    const { paths, includesFile, clock, warn, ready } = this.#options;
    const sinceMs = clock.nowMs();
    this.#closeWatcher();
    this.#identities = paths.map(identityAt);
    const watcher = watch([...paths], {
      ignored: (path, stats) =>
        this.#isIgnored(path) ||
        this.#isOwn(path, stats) ||
        (stats?.isFile() === true && includesFile?.(path) === false),
      alwaysStat: true,
      ignorePermissionErrors: true,
      ...(this.#isPolling && { backend: "polling", pollingInterval: checkMs, pollingBinaryInterval: checkMs }),
    });
    this.#watcher = watcher;
    let isScanning = true;
    watcher.on("ready", () => {
      isScanning = false;
      if (!this.#isReady) ready();
      this.#isReady = true;
    });
    watcher.on("add", (path, stats) => {
      if (!isScanning || (stats?.ctimeMs ?? 0) > sinceMs + 1) this.#note(path);
    });
    watcher.on("change", (path) => this.#note(path)).on("unlink", (path) => this.#note(path));
    watcher.on("error", (error) => {
      if (this.#isPolling || !limitCodes.includes(String((error as NodeJS.ErrnoException).code))) {
        warn(`changes may be missed: ${messageOf(error)}`);
        return;
      }
      warn("the system cannot watch this many files, so they are checked each second; --watch-ignore leaves some out");
      this.#isPolling = true;
      this.#begin();
    });
  }

  #closeWatcher(): void {
    // It reports nothing more, so a failure to close has no effect.
    this.#watcher?.close().catch(() => undefined);
  }

  /** Whether Kron writes there. A link may give the data directory another path. */
  #isOwn(path: string, stats: Stats | undefined): boolean {
    const { dataDir } = this.#options;
    if (partBelow(dataDir, path) !== undefined) return true;
    if (stats === undefined) return false;
    if (stats.isDirectory()) return identityOf(stats) === identityAt(dataDir);
    return this.#ownOutput.includes(identityOf(stats));
  }

  #checkLater(): void {
    const check = (): void => {
      const path = this.#followReplaced();
      if (path !== undefined) this.#note(path);
      this.#checkLater();
    };
    this.#cancelCheck = this.#options.clock.wakeAfter(checkMs, check, false);
  }

  /** chokidar misses that one of the given paths becomes another folder, by `mv` or `ln -sfn`. Begins anew then, and returns that path. */
  #followReplaced(): string | undefined {
    const { paths } = this.#options;
    const replaced = paths.find((path, at) => ![undefined, this.#identities[at]].includes(identityAt(path)));
    if (replaced !== undefined) this.#begin();
    return replaced;
  }

  #note(path: string): void {
    if (!this.#isReady) return;
    const { paths, clock, changed } = this.#options;
    const report = (): void => {
      // A new watcher may miss a change while it scans. So the report waits once more, and includes that change.
      if (this.#followReplaced() !== undefined) this.#note(path);
      // A build has removed its folder. The new files are the change.
      else if (paths.some((given) => partBelow(given, path) !== undefined && identityAt(given) !== undefined))
        changed(path);
    };
    this.#cancelReport?.();
    this.#cancelReport = clock.wakeAfter(quietMs, report, false);
  }
}

/**
 * A test for absolute paths that are left out when `paths` are watched. A pattern without a slash is a name at any depth, any other a path
 * from the working directory. `*` and `?` stand for characters of a name, `**` also for folders. Names above `paths` do not count.
 */
export function ignoredPaths(paths: readonly string[], patterns: readonly string[]): (path: string) => boolean {
  const trimmed = [...ignoredNames, ...patterns].map((pattern) =>
    slashed(pattern).replace(/^\*\*\/(?=[^/]+\/?$)|(?<=.)\/$/g, ""),
  );
  const names = trimmed
    .filter((pattern) => !pattern.includes("/"))
    .map((name) => new RegExp(`(^|/)${globSource(name)}(/|$)`));
  const places = trimmed
    .filter((pattern) => pattern.includes("/"))
    .map((place) => new RegExp(`^${globSource(slashed(resolve(place)))}(/|$)`));
  // The working directory has no links in its name, but the watched paths may.
  const roots = paths.map((given) => ({ given, real: existsSync(given) ? realpathSync(given) : given }));
  return (path) => {
    const verdicts = roots.flatMap(({ given, real }) => {
      const part = partBelow(given, path);
      if (part === undefined) return [];
      const forms = [path, join(real, part)].map(slashed);
      const isInPlace = places.some((place) => forms.some((form) => place.test(form)));
      return [part !== "" && (isInPlace || names.some((name) => name.test(part)))];
    });
    return verdicts.length > 0 && verdicts.every(Boolean);
  };
}

function globSource(glob: string): string {
  const sources: Readonly<Record<string, string>> = { "**/": "(.*/)?", "**": ".*", "*": "[^/]*", "?": "[^/]" };
  return glob.replace(/\*\*\/?|[*?.+^$()[\]{}|\\]/g, (sign) => sources[sign] ?? `\\${sign}`);
}

/** `path` from `folder` on, with slashes; undefined if it lies elsewhere. */
function partBelow(folder: string, path: string): string | undefined {
  const part = slashed(relative(folder, path));
  return /^\.\.(\/|$)/.test(part) || isAbsolute(part) ? undefined : part;
}

function slashed(path: string): string {
  return path.replaceAll(sep, "/");
}

function identityOf({ dev, ino }: Stats): string {
  return `${dev}:${ino}`;
}

function identityAt(path: string): string | undefined {
  try {
    return identityOf(statSync(path));
  } catch {
    // Nothing is there now.
    return undefined;
  }
}
