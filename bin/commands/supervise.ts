/** `kron supervise`: a supervisor as a process of the command line, from its signals to its exit code. */

import { existsSync } from "node:fs";
import { parse } from "node:path";
import { checkKronOptions } from "../../src/config/kron-options.ts";
import type { Config } from "../../src/config/read-config.ts";
import { isKronError, KronError } from "../../src/core/errors.ts";
import { ownHeap } from "../../src/runners/own-heap.ts";
import { reserve } from "../../src/runtime/reservation.ts";
import { Supervisor, type SupervisorParts, type SupervisorPhase } from "../../src/runtime/supervisor.ts";
import { resolveLinked } from "../../src/supervisor/linked-directory.ts";
import { ServiceNotifier } from "../../src/supervisor/service-notifier.ts";
import {
  readSuperviseOptions,
  type SuperviseOptions,
  type SuperviseSettings,
} from "../../src/supervisor/supervise-options.ts";
import { defaultLogger, journalPriorities, logFormat } from "../../src/system/logger.ts";
import { outliveOwnFiles } from "../../src/system/own-file.ts";
import { systemClock } from "../../src/system/system.ts";
import type { CommandContext } from "../context.ts";
import { ExitCode, type ExitCodeValue } from "../exit-codes.ts";
import { printable } from "../text/printable.ts";
import { checkIsFile, findEntry, habitNotes } from "./app-entry.ts";
import { type ConfigOptions, commandConfig } from "./command-config.ts";
import { listenToCommandSignals, neverWaitForOutput } from "./terminal.ts";

/** How long to wait for killed processes. */
const forceMs = 10_000;

const exitCodes = { clean: ExitCode.OK, failed: ExitCode.FAILURE, "cut-short": ExitCode.INCOMPLETE } as const;

/** Supervises `script` until it is stopped, or the app has ended. */
export async function supervise(
  context: CommandContext,
  script: string,
  args: readonly string[],
  options: SuperviseOptions & ConfigOptions,
): Promise<ExitCodeValue> {
  const { app, config } = await readSupervised(context, script, args, options);
  const { dataDir } = config;
  // Commands and modules run in the current release, as the app does.
  const baseDir = resolveLinked(app.workingDirectory, config.baseDir);
  const logger = defaultLogger({ ...process.env, KRON_LOG_LEVEL: config.logLevel });
  const runtime = checkKronOptions({ ...config.runtime, dataDir, baseDir, logger });
  const format = logFormat(process.env);
  const print: SupervisorParts["print"] = (line, level = "info") => {
    process.stderr.write(`${format === "journal" ? journalPriorities[level] : ""}kron: ${printable(line)}\n`);
  };
  neverWaitForOutput((lines) =>
    print(`${lines} lines were not read in time; \`kron logs\` has those of the app`, "warn"),
  );
  const { clock } = runtime;
  // Removed from the environment here, so that the app cannot send messages for the service.
  const notifier = new ServiceNotifier({ environment: process.env, pid: process.pid, clock, logger });
  const signals = new Signals(print);
  const leaveHeap = ownHeap(runtime.clock);
  try {
    const { depth, messageDepth } = context.output.options;
    const { stdout, stderr } = process;
    const onPhase = (phase: SupervisorPhase): void => notify(notifier, phase, app.script);
    const supervisor = await Supervisor.start({
      dataDir,
      app,
      runtime,
      stdout,
      stderr,
      colorDepth: messageDepth === "none" ? "none" : depth,
      logFormat: format,
      print,
      onPhase,
    }).catch((error: unknown) => {
      throw isKronError(error, "KRON_DIR_LOCKED") ? lockedError(error, script) : error;
    });
    reserve(dataDir, notifier.isOn ? "kron supervise" : undefined);
    const name = app.isCommand ? [app.script, ...args].join(" ") : app.script;
    print(`supervising ${name} in process ${process.pid}, with the timers of ${dataDir}`);
    if (config.timers.length > 0) print(`the timers of ${config.file} are created by kron sync, not by supervise`);
    for (const note of habitNotes(app, process.argv)) print(note, "warn");
    signals.attach(supervisor);
    await outliveOwnFiles(app.workingDirectory);
    const end = await supervisor.whenEnded();
    return signals.exitCode ?? exitCodes[end];
  } finally {
    leaveHeap();
    signals.close();
    notifier.close();
  }
}

/** Checks all that `supervise` is given, and starts nothing. Rejects with an error about the first wrong option. */
export async function readSupervised(
  context: CommandContext,
  script: string,
  args: readonly string[],
  options: SuperviseOptions & ConfigOptions,
): Promise<{ readonly app: SuperviseSettings; readonly config: Config }> {
  const app = readSuperviseOptions(await findEntry(script), args, options, {
    version: process.version,
    stripsTypes: Boolean((process.features as { typescript?: unknown }).typescript),
  });
  if (!app.isCommand) checkIsFile(app.script);
  for (const path of app.watchPaths ?? []) checkIsWatchable(path);
  const config = await commandConfig(context, options);
  // The configuration has read `--drain` and `KRON_DRAIN` too.
  return { app: { ...app, policy: { ...app.policy, stopTimeoutMs: config.drainMs } }, config };
}

function notify(notifier: ServiceNotifier, phase: SupervisorPhase, script: string): void {
  switch (phase) {
    case "ready":
      notifier.ready(`Supervising ${script}`);
      // Sending the message is enough: it shows that the event loop works.
      notifier.watch(() => true);
      break;
    case "reloading":
      notifier.reloading();
      break;
    default:
      notifier.stopping("Stopping: waiting for runs, then for the app");
  }
}

/** Usually another app of the same folder holds the directory. */
function lockedError({ message, details, cause }: KronError, script: string): KronError {
  const own = `--data-dir .kron-${parse(script).name}`;
  return new KronError("KRON_DIR_LOCKED", message, {
    cause,
    details,
    hint: `Give another app a directory of its own: kron supervise ${script} ${own}`,
  });
}

function checkIsWatchable(path: string): void {
  if (existsSync(path)) return;
  throw new KronError("KRON_OPTION_INVALID", `Expected --watch-path to be a file or folder, ${path} is not there`, {
    hint: "Give a folder, not a pattern; --watch-ignore leaves files out",
  });
}

/** The first signal asks the supervisor to stop, the second forces it, and a third ends this process. SIGHUP reloads. */
class Signals {
  readonly close: () => void;
  /** Set if the end was forced. */
  exitCode: ExitCodeValue | undefined;
  #supervisor: Supervisor | undefined;
  #isStopping = false;

  constructor(print: SupervisorParts["print"]) {
    this.close = listenToCommandSignals({
      stop: (signal) => {
        this.#isStopping = true;
        print(`${signal}: stopping; a second signal ends it at once`);
        void this.#supervisor?.stop();
      },
      ignores: (signal) => {
        if (this.exitCode !== undefined) return false;
        this.exitCode = signal === "SIGINT" ? ExitCode.FORCED_BY_SIGINT : ExitCode.FORCED_BY_SIGTERM;
        print(`${signal} again: ending at once`);
        systemClock().wakeAfter(forceMs, () => process.exit(this.exitCode), false);
        this.#supervisor?.force();
        return true;
      },
      reload: () => {
        print("SIGHUP: reloading");
        // The reason of a failure was already reported.
        this.#supervisor?.reload().catch(() => undefined);
      },
    });
  }

  /** Passes signals to the supervisor from now on, also one that came before. */
  attach(supervisor: Supervisor): void {
    this.#supervisor = supervisor;
    if (this.exitCode !== undefined) supervisor.force();
    else if (this.#isStopping) void supervisor.stop();
  }
}
