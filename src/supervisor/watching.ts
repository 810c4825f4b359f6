/** Watches the files of an app and the memory of its processes. */

import { existsSync } from "node:fs";
import { isAbsolute } from "node:path";
import { messageOf } from "../core/errors.ts";
import type { CancelWait, Clock } from "../ports.ts";
import type { AppInstances } from "./app-instances.ts";
import { MemoryGuard, residentBytes } from "./memory-guard.ts";
import type { PathWatch } from "./path-watch.ts";
import type { SuperviseSettings } from "./supervise-options.ts";

/** What `Watching` needs. */
export interface WatchingOptions {
  readonly dataDir: string;
  readonly app: SuperviseSettings;
  readonly runtime: { readonly clock: Clock };
  readonly print: (line: string, level?: "warn") => void;
  /** A file has changed. */
  readonly reload: () => void;
}

/** Time between two checks of the memory. */
const checkMs = 1_000;

/** Watches until it is stopped. */
export class Watching {
  readonly #instances: AppInstances;
  readonly #options: WatchingOptions;
  readonly #guards: readonly MemoryGuard[];
  #paths: PathWatch | undefined;
  #cancelCheck: CancelWait | undefined;
  #isStopped = false;

  constructor(instances: AppInstances, options: WatchingOptions) {
    this.#instances = instances;
    this.#options = options;
    const { instances: count, maxMemoryBytes } = options.app;
    this.#guards =
      maxMemoryBytes === undefined ? [] : Array.from({ length: count }, () => new MemoryGuard(maxMemoryBytes));
  }

  /** Resolves when each later change of a file will be noticed. Never rejects. */
  async start(): Promise<void> {
    const { app, print } = this.#options;
    if (this.#guards.length > 0) this.#lookLater();
    if (app.watchPaths === undefined) return;
    await this.#watchFiles(app.watchPaths).catch((error: unknown) =>
      print(`no files are watched: ${messageOf(error)}`, "warn"),
    );
  }

  stop(): void {
    this.#isStopped = true;
    this.#paths?.close();
    this.#cancelCheck?.();
  }

  async #watchFiles(paths: readonly string[]): Promise<void> {
    const { app, runtime, dataDir, print, reload } = this.#options;
    const { PathWatch } = await import("./path-watch.ts");
    if (this.#isStopped) return;
    const changed = (path: string): void => {
      // A build has removed it, and will write it again.
      if (isAbsolute(app.script) && !existsSync(app.script)) {
        print(`${app.script} is not there; the app is reloaded when it is back`);
        return;
      }
      print(`${path} has changed`);
      reload();
    };
    const warn = (line: string): void => print(line, "warn");
    await new Promise<void>((ready) => {
      this.#paths = new PathWatch({
        paths,
        ignore: app.watchIgnore,
        dataDir,
        clock: runtime.clock,
        warn,
        ready,
        changed,
      });
    });
  }

  #lookLater(): void {
    this.#cancelCheck = this.#options.runtime.clock.wakeAfter(checkMs, () => void this.#check(), false);
  }

  async #check(): Promise<void> {
    for (const { instance, pid, state } of this.#instances.views()) {
      if (pid === undefined || state !== "ready") continue;
      const bytes = await residentBytes(pid);
      const nowMs = this.#options.runtime.clock.monotonicMs();
      if (bytes !== undefined && this.#guards[instance]?.isTooMuch(pid, bytes, nowMs) === true && !this.#isStopped) {
        this.#instances.noteMemoryHigh(instance, bytes, this.#options.app.maxMemoryBytes ?? 0);
      }
    }
    if (!this.#isStopped) this.#lookLater();
  }
}
