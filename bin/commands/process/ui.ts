/**
 * `kron ui`: serves the web dashboard on 127.0.0.1. It queries the runtime, or the stored data while none is running.
 */

import { spawn } from "node:child_process";
import { existsSync, writeFileSync } from "node:fs";
import { homedir, tmpdir } from "node:os";
import { basename, dirname, join } from "node:path";
import { parseStore } from "../../../src/config/store-options.ts";
import { Database } from "../../../src/postgres/database.ts";
import { pingDatabase } from "../../../src/postgres/store-ping.ts";
import { messageOf } from "../../../src/primitives/errors.ts";
import { createTempDirectory } from "../../../src/system/own-directory.ts";
import { hostPath } from "../../../src/system/process/host-path.ts";
import { userName } from "../../../src/system/process/process-name.ts";
import { type LoopbackDashboard, listenOnLoopback } from "../../../src/ui/on-loopback.ts";
import { type CommandContext, type Options, parseCountOption } from "../../context.ts";
import { CommandError, ExitCode } from "../../exit-codes.ts";
import { printable } from "../../format/printable.ts";
import { warnIfOutputIsShared } from "../../format/secret-output.ts";
import { createDashboardSource, type DashboardSource } from "./ui-source.ts";

/** Serves the dashboard until SIGINT or SIGTERM. The data directory doesn't have to exist yet. */
export async function ui(context: CommandContext, options: Options<"port", "allowChanges" | "open">): Promise<void> {
  const { output, dataDir } = context;
  if (output.options.isJson)
    throw new CommandError(ExitCode.USAGE, "This command is interactive and doesn't support --json");
  const port = parsePort(options.port);
  const canChange = options.allowChanges === true;
  const source = createDashboardSource(context);

  let removeRedirect: (() => void) | undefined;
  try {
    const hasData = await source.open();
    const stopped = new Promise((resolve) => process.once("SIGINT", resolve).once("SIGTERM", resolve));
    const server = await serveDashboard(context, source, { port, canChange, onLogin: () => removeRedirect?.() });

    const readOnlyNote = canChange ? "" : " Read-only. Use --allow-changes to enable actions.";
    output.message(`Each link works once.${readOnlyNote} Press Ctrl-C to stop.`);
    if (!hasData) {
      const next = "Start your app and the dashboard will connect, or choose another directory with --data-dir.";
      output.message(`There's no Kron data in ${printable(dataDir)} yet. ${next}`);
    }
    if (options.open !== false && process.stdout.isTTY) removeRedirect = openBrowser(server.link);

    await stopped;
    await server.close();
  } finally {
    removeRedirect?.();
    await source.close();
  }
}

/** Parses `--port`. The default, 0, picks a free one. */
export function parsePort(text: string | undefined): number {
  return parseCountOption(text, "--port", { fallback: 0, min: 0, max: 65_535 });
}

/** Starts listening and prints a link, and then a new one after each login. Rejects with `KRON_LISTEN_FAILED`. */
export async function serveDashboard(
  { output, dataDir, store }: CommandContext,
  source: DashboardSource,
  { port, canChange, onLogin }: { readonly port: number; readonly canChange: boolean; readonly onLogin?: () => void },
): Promise<LoopbackDashboard> {
  const printLink = (link: string, label: string): void => {
    output.line(`${label}: ${output.colored("strong", link)}`);
    output.flush();
  };

  const title = store === undefined ? basename(basename(dataDir) === ".kron" ? dirname(dataDir) : dataDir) : "";
  // Its connection closes once it's idle, and doesn't keep the process alive.
  const database = store === undefined ? undefined : Database.open(parseStore(store).connection, 1);
  const server = await listenOnLoopback({
    port,
    canChange,
    name: userName(),
    logger: {
      error: ({ err }: { readonly err?: unknown }, message) =>
        output.message(`kron: ${message}: ${printable(messageOf(err))}`),
    },
    about: () => ({ title, source: store === undefined ? dataDir : "PostgreSQL" }),
    pingStore: database && (() => pingDatabase(database)),
    // The local user isn't confined to a tenant.
    execute: (name, input, _callerTenant, signal) => source.execute(name, input, signal),
    onLink(link) {
      onLogin?.();
      printLink(link, "Link for another browser");
    },
  });

  warnIfOutputIsShared(output);
  printLink(server.link, "Dashboard");
  return server;
}

/**
 * Other users can read a command line with `ps`, so the browser gets a private file that redirects to the link. Returns
 * a function that removes the file, or undefined if no browser was opened. Either way, the user has the printed link.
 */
function openBrowser(link: string): (() => void) | undefined {
  const { platform, env } = process;
  const isDesktop = platform === "darwin" || platform === "win32" || Boolean(env.DISPLAY || env.WAYLAND_DISPLAY);
  if (!isDesktop) return undefined;

  const commands: Partial<Record<string, string[]>> = {
    darwin: ["open"],
    win32: ["rundll32", "url.dll,FileProtocolHandler"],
  };
  const [command = "xdg-open", ...args] = commands[platform] ?? [];

  try {
    // Browsers installed as snaps, as on Ubuntu, can read neither /tmp nor hidden directories in the home directory.
    const parent = existsSync(join(hostPath(homedir()), "snap")) ? hostPath(homedir()) : tmpdir();
    const directory = createTempDirectory(parent, "kron-ui-");
    const path = join(directory.path, "login.html");
    writeFileSync(path, `<!doctype html>\n<meta http-equiv="refresh" content="0; url=${link}">\n`, { mode: 0o600 });
    spawn(command, [...args, path], { stdio: "ignore", detached: true })
      .on("error", () => undefined)
      .unref();
    return () => directory.remove();
  } catch {
    return undefined;
  }
}
