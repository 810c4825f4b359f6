/** `kron tui`: the terminal dashboard. It restores the terminal however it exits. */

import { existsSync } from "node:fs";
import { setPriority } from "node:os";
import { findLockHolder } from "../../../src/admin/presence.ts";
import { ignoreErrors } from "../../../src/primitives/errors.ts";
import { systemClock } from "../../../src/system/system.ts";
import { Tui } from "../../../src/tui/app.ts";
import { BlessedScreen } from "../../../src/tui/blessed-screen.ts";
import { connect } from "../../connect/connect.ts";
import type { CommandContext } from "../../context.ts";
import { CommandError, ExitCode, type ExitCodeValue } from "../../exit-codes.ts";
import { displayZone } from "../../format/times.ts";
import { LiveSource } from "../../tui/live-source.ts";

const signals = ["SIGINT", "SIGTERM", "SIGHUP"] as const;
/** On a busy machine, the runtime should get the CPU before the dashboard does. See nice(2). */
const niceness = 10;

/**
 * Runs the dashboard until the user quits, showing stored data while no runtime is running. Exits with 4 if the data
 * directory doesn't exist.
 */
export async function tui(context: CommandContext): Promise<ExitCodeValue> {
  const { stdin, stdout, env } = process;
  const alternatives = "`kron status`, `kron timer list`, or `kron events -f`";
  if (!stdin.isTTY || !stdout.isTTY) {
    throw new CommandError(ExitCode.USAGE, "This command needs a terminal", `In a script, use ${alternatives}`);
  }
  if (env.TERM === "dumb") {
    throw new CommandError(
      ExitCode.USAGE,
      "This command needs a terminal with cursor movement, but TERM=dumb",
      `Use ${alternatives} instead`,
    );
  }
  if (context.output.options.isJson) {
    throw new CommandError(ExitCode.USAGE, "This command is interactive and doesn't support --json");
  }

  const { dataDir, store } = context;
  const zone = displayZone(context);
  const reconnect = async (): Promise<LiveSource> =>
    new LiveSource((await connect(context, "runtime")).client, context, zone);

  const hasData = store !== undefined || existsSync(dataDir);
  if (!hasData && context.isOffline)
    throw new CommandError(ExitCode.UNREACHABLE, `Data directory not found: ${dataDir}`);
  const connection = await connect(context, hasData ? "read" : "runtime");

  // A progress bar would draw over the dashboard.
  context.output.progress.end();
  // Some sandboxes forbid this, and it's only an optimization.
  ignoreErrors(() => setPriority(niceness));

  const clock = systemClock();
  const screen = new BlessedScreen(stdin, stdout, clock, env, context.output.options.depth);
  const holder = (): number | undefined => (store !== undefined ? undefined : findLockHolder(dataDir));
  const suspend = process.platform === "win32" ? undefined : suspendProcess;
  const absence = connection.via === "files" ? connection.absence : undefined;
  const { isOffline } = context;
  const app = new Tui({ clock, zone, screen, connect: reconnect, holder, absence, isOffline, suspend });

  const signalHandlers = restoreOnSignal(app);
  await app.run(new LiveSource(connection.client, context, zone), connection.via === "socket");
  signalHandlers.close();
  return ExitCode.OK;
}

/** On a signal, restores the terminal and then re-raises the signal. */
function restoreOnSignal(app: Tui): { close(): void } {
  const listeners = signals.map((signal) => {
    const listener = (): void => {
      app.stop();
      close();
      // Windows can't send SIGHUP.
      process.kill(process.pid, process.platform === "win32" ? "SIGTERM" : signal);
    };
    process.once(signal, listener);
    return () => process.off(signal, listener);
  });

  const close = (): void => {
    for (const remove of listeners) remove();
  };
  return { close };
}

/** Implements Ctrl-Z, which the terminal doesn't handle in raw mode. Resolves when the process is resumed. */
function suspendProcess(): Promise<void> {
  return new Promise((resolve) => {
    process.once("SIGCONT", resolve);
    process.kill(process.pid, "SIGTSTP");
  });
}
