/** `kron top` and `kron cluster`: the live view of a runtime. It always restores the terminal. */

import { existsSync } from "node:fs";
import { setPriority } from "node:os";
import { findLockHolder } from "../../../src/admin/presence.ts";
import { systemClock } from "../../../src/system/system.ts";
import { Tui } from "../../../src/tui/app.ts";
import { BlessedScreen } from "../../../src/tui/blessed-screen.ts";
import type { ViewName } from "../../../src/tui/model/model.ts";
import { connect, withConnection } from "../../connect/connect.ts";
import type { CommandContext } from "../../context.ts";
import { CommandError, ExitCode, type ExitCodeValue } from "../../exit-codes.ts";
import { displayZone } from "../../format/times.ts";
import { LiveSource } from "./tui-source.ts";

const signals = ["SIGINT", "SIGTERM", "SIGHUP"] as const;
/** On a busy machine, the runtime should come before the live view: nice(2). */
const niceness = 10;

/**
 * Shows the runtime until the user quits, or its files while there is none. Exits with 4 if there are no files either. With `view`
 * `cluster`, exits with 4 if there is no runtime, and with 1 if it belongs to no cluster.
 */
export async function tui(context: CommandContext, view: ViewName | undefined): Promise<ExitCodeValue> {
  const { stdin, stdout, env } = process;
  if (!stdin.isTTY || !stdout.isTTY || env.TERM === "dumb") {
    const others =
      view === "cluster" ? "`kron server nodes`" : "`kron runtime status`, `kron timer list` or `kron events -f`";
    if (!stdin.isTTY || !stdout.isTTY) {
      throw new CommandError(ExitCode.USAGE, "This command needs a terminal", `In a script, use ${others}`);
    }
    throw new CommandError(
      ExitCode.USAGE,
      "Expected a terminal that can move its cursor, got TERM=dumb",
      `Use ${others}`,
    );
  }
  if (context.output.options.isJson) {
    throw new CommandError(ExitCode.USAGE, "This command is for terminals, and has no --json");
  }
  const { dataDir, store } = context;
  const zone = displayZone(context);
  // Fails if the runtime belongs to no cluster.
  if (view === "cluster") await withConnection(context, "runtime", ({ client }) => client.call("cluster.status"));
  const reconnect = async (): Promise<LiveSource> =>
    new LiveSource((await connect(context, "runtime")).client, context, zone);
  const hasData = store !== undefined || existsSync(dataDir);
  if (!hasData && context.isOffline)
    throw new CommandError(ExitCode.UNREACHABLE, `There is no data directory at ${dataDir}`);
  const { client, via } = await connect(context, hasData ? "read" : "runtime");
  // The view reads the files again later. A line of progress would then be drawn over it.
  context.output.progress.end();
  yieldToOthers();
  const clock = systemClock();
  const screen = new BlessedScreen(stdin, stdout, clock, env, context.output.options.depth);
  const holder = (): number | undefined =>
    context.isOffline || store !== undefined ? undefined : findLockHolder(dataDir);
  const suspend = process.platform === "win32" ? undefined : suspendProcess;
  const app = new Tui({ clock, zone, screen, connect: reconnect, holder, view, suspend });
  const ended = endedBySignal(app);
  await app.run(new LiveSource(client, context, zone), via === "socket");
  ended.close();
  return ExitCode.OK;
}

function yieldToOthers(): void {
  try {
    setPriority(niceness);
  } catch {
    // Some sandboxes forbid this. The view works anyway.
  }
}

/** Restores the terminal after a signal, and then ends the process as the signal would have done. */
function endedBySignal(app: Tui): { close(): void } {
  const listeners = signals.map((signal) => {
    const listener = (): void => {
      app.stop();
      close();
      // Windows cannot send SIGHUP.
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

/** Does what Ctrl-Z does, which the terminal does not do in raw mode; `fg` continues. */
function suspendProcess(): Promise<void> {
  return new Promise((resolve) => {
    process.once("SIGCONT", resolve);
    process.kill(process.pid, "SIGTSTP");
  });
}
