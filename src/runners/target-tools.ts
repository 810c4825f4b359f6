/** Shared parts of the target runners. Each is created with the first runner that needs it. */

import type { LogSettings } from "../core/options/log-options.ts";
import type { IpcServer } from "../ipc/server.ts";
import type { RunLogs } from "../logs/run-logs.ts";
import type { Clock, Logger, OutputFiles, Random } from "../ports.ts";
import type { Reaper } from "../supervisor/reaper.ts";
import { lazily } from "../system/own-file.ts";
import { randomId, systemClock } from "../system/system.ts";
import { packageVersion } from "../system/version.ts";
import type { OutputSink } from "./callback-context.ts";
import type { HostListener, HostRegistry } from "./host-listener.ts";

const runLogsCode = lazily(() => import("../logs/run-logs.ts"));
const reaperCode = lazily(() => import("../supervisor/reaper.ts"));

/** What the target runners need. */
export interface TargetParts {
  readonly dataDir: string;
  /** The directory that relative paths in targets start from. */
  readonly baseDir: string;
  readonly logs: LogSettings;
  readonly clock: Clock;
  /** As in `RunLogsParts`. */
  readonly settledMs: () => number;
  readonly random: Random;
  readonly logger: Logger;
  /** Receives lines and progress of modules. */
  readonly output: OutputSink;
  /** Maximum number of threads for modules, in this process and in each host. */
  readonly threads: number;
  /** Whether all modules run in host processes, whatever their definitions ask for. */
  readonly hostModules: boolean;
  readonly hostListener: HostListener;
}

/** Creates each tool on first use. */
export class TargetTools {
  readonly #parts: TargetParts;
  #logs: Promise<RunLogs> | undefined;
  #reaper: Promise<Reaper> | undefined;
  #server: Promise<IpcServer> | undefined;

  constructor(parts: TargetParts) {
    this.#parts = parts;
  }

  /** The files for output of attempts. */
  output(): Promise<OutputFiles> {
    this.#logs ??= this.#makeLogs();
    return this.#logs;
  }

  /** Ends child processes when this process is killed. */
  reaper(): Promise<Reaper> {
    this.#reaper ??= this.#makeReaper();
    return this.#reaper;
  }

  /** Accepts hosts on the socket of the directory. If the directory has none, a socket is opened for them. */
  async acceptHosts(registry: HostRegistry): Promise<void> {
    const { hostListener } = this.#parts;
    hostListener.open(registry);
    if (await hostListener.isServed) return;
    this.#server ??= this.#makeServer();
    await this.#server;
  }

  /** Closes the tools that were created. */
  async close(): Promise<void> {
    // A tool that could not be created has nothing to close.
    const [logs, reaper, server] = await Promise.all([
      this.#logs?.catch(() => undefined),
      this.#reaper?.catch(() => undefined),
      this.#server?.catch(() => undefined),
    ]);
    await server?.close();
    logs?.close();
    reaper?.close();
  }

  async #makeLogs(): Promise<RunLogs> {
    const { RunLogs } = await runLogsCode();
    const { dataDir, logs, clock, settledMs, logger } = this.#parts;
    return new RunLogs({ dataDir, limits: logs, clock, settledMs, logger });
  }

  async #makeReaper(): Promise<Reaper> {
    const { Reaper } = await reaperCode();
    const { clock, random, logger } = this.#parts;
    return new Reaper({ clock, random, logger });
  }

  async #makeServer(): Promise<IpcServer> {
    const { IpcServer } = await import("../ipc/server.ts");
    const { dataDir, random, logger, hostListener } = this.#parts;
    const identity = { uuid: randomId(random, 16), mode: "hosts", version: packageVersion() };
    return IpcServer.listen(dataDir, {
      identity,
      random,
      logger,
      methods: new Map(hostListener.methods()),
      keepAlive: false,
      clock: systemClock(),
    });
  }
}
