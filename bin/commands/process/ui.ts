/** `kron ui`: serves the web dashboard on 127.0.0.1. It queries the runtime, or the stored data while none is running. */

import { spawn } from "node:child_process";
import { existsSync, mkdtempSync, readdirSync, rmSync, statSync, writeFileSync } from "node:fs";
import { homedir, tmpdir } from "node:os";
import { basename, dirname, join } from "node:path";
import type { OperationClient } from "../../../src/admin/offline-client.ts";
import { callOperation } from "../../../src/api/contract/call-operation.ts";
import { operations } from "../../../src/api/contract/operations.ts";
import { isKronError, KronError, messageOf } from "../../../src/primitives/errors.ts";
import { userName } from "../../../src/system/process/process-name.ts";
import type { CallableName } from "../../../src/ui/handler.ts";
import { listenOnLoopback } from "../../../src/ui/on-loopback.ts";
import { connect } from "../../connect/connect.ts";
import { type CommandContext, type Options, parseCountOption } from "../../context.ts";
import { CommandError, ExitCode } from "../../exit-codes.ts";
import { printable } from "../../format/printable.ts";

/** Serves the dashboard until SIGINT or SIGTERM. Exits with 3 if there is neither a runtime nor stored data. */
export async function ui(context: CommandContext, options: Options<"port", "allowChanges" | "open">): Promise<void> {
  const { output, dataDir, store } = context;
  if (output.options.isJson)
    throw new CommandError(ExitCode.USAGE, "This command is interactive and doesn't support --json");
  const port = parseCountOption(options.port, "--port", 0, 0, 65_535);
  const canChange = options.allowChanges === true;
  const sources = new SourceCache(context);
  const printLink = (link: string, label: string): void => {
    output.line(`${label}: ${output.colored("strong", link)}`);
    output.flush();
  };
  let removeRedirect: (() => void) | undefined;
  try {
    await sources.check();
    const title = store === undefined ? basename(basename(dataDir) === ".kron" ? dirname(dataDir) : dataDir) : "";
    const server = await listenOnLoopback({
      port,
      canChange,
      name: userName(),
      logger: {
        error: ({ err }: { readonly err?: unknown }, message) =>
          output.message(`kron: ${message}: ${printable(messageOf(err))}`),
      },
      about: () => ({ title, source: store === undefined ? dataDir : "PostgreSQL" }),
      execute: (name, input, signal) => sources.execute(name, input, signal),
      onLink(link) {
        removeRedirect?.();
        printLink(link, "Link for another browser");
      },
    });
    const stopped = new Promise((resolve) => process.once("SIGINT", resolve).once("SIGTERM", resolve));
    printLink(server.link, "Dashboard");
    const readOnlyNote = canChange ? "" : " Read-only. Use --allow-changes to enable actions.";
    output.message(`Each link works once.${readOnlyNote} Press Ctrl-C to stop.`);
    if (options.open !== false && process.stdout.isTTY) removeRedirect = openBrowser(server.link);
    await stopped;
    await server.close();
  } finally {
    removeRedirect?.();
    await sources.close();
  }
}

/**
 * Other users can read a command line with `ps`, so the browser gets a private file that redirects to the link. Returns a function that
 * removes the file, or undefined if no browser was opened. Either way, the user has the printed link.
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
    const parent = existsSync(join(homedir(), "snap")) ? homedir() : tmpdir();
    const directory = mkdtempSync(join(parent, "kron-ui-"));
    const path = join(directory, "login.html");
    writeFileSync(path, `<!doctype html>\n<meta http-equiv="refresh" content="0; url=${link}">\n`, { mode: 0o600 });
    spawn(command, [...args, path], { stdio: "ignore", detached: true })
      .on("error", () => undefined)
      .unref();
    return () => rmSync(directory, { recursive: true, force: true });
  } catch {
    return undefined;
  }
}

/** A connection to a runtime, or a point-in-time view of the stored data. */
interface Source {
  readonly client: OperationClient;
  /** When to reopen it, on the `performance.now()` clock. */
  staleAtMs: number;
  /** Whether the files are unchanged since they were read. */
  isCurrent(): boolean;
  readonly calls: Set<Promise<unknown>>;
  close(): Promise<void>;
}

/**
 * Changed files are reread after this long, or after 20 times the duration of the last read if that's longer. Reopening also detects a
 * runtime that has since started.
 */
const minRereadIntervalMs = 2_000;

/** Keeps one source open, and replaces it when it goes stale. */
class SourceCache {
  readonly #context: CommandContext;
  #opening: Promise<Source> | undefined;

  constructor(context: CommandContext) {
    this.#context = context;
  }

  /** Rejects if there is nothing to show. */
  async check(): Promise<void> {
    await this.#current();
  }

  async execute(name: CallableName, input: object, signal: AbortSignal, isRetry = false): Promise<unknown> {
    try {
      const { client, calls } = await this.#current();
      const call = callOperation(client, name, input as never, { signal });
      calls.add(call);
      return await call.finally(() => calls.delete(call));
    } catch (error) {
      if (isKronError(error, "KRON_PATH_NOT_FOUND")) throw new KronError("KRON_UNREACHABLE", error.message);
      const canRetry = !isRetry && operations[name].kind !== "change" && isKronError(error, "KRON_DISCONNECTED");
      if (!canRetry) throw error;
      return this.execute(name, input, signal, true);
    }
  }

  async close(): Promise<void> {
    await this.#opening?.then((source) => source.close()).catch(() => undefined);
  }

  async #current(): Promise<Source> {
    const previous = this.#opening;
    const source = await previous?.catch(() => undefined);
    if (source !== undefined && (performance.now() < source.staleAtMs || source.isCurrent())) return source;
    // Another call may have reopened it while we were waiting.
    const latest = this.#opening;
    if (latest !== undefined && latest !== previous) return latest;
    this.#opening = (async () => {
      await Promise.allSettled(source?.calls ?? []);
      await source?.close();
      return openSource(this.#context);
    })();
    return this.#opening;
  }
}

async function openSource(context: CommandContext): Promise<Source> {
  const startMs = performance.now();
  const before = directoryFingerprint(context.dataDir);
  const { client, via } = await connect(context, "read");
  context.output.progress.clear();
  const nowMs = performance.now();
  const staleAtMs =
    via === "files" ? nowMs + Math.max(minRereadIntervalMs, 20 * (nowMs - startMs)) : Number.POSITIVE_INFINITY;
  const isCurrent = (): boolean =>
    via === "files" && context.store === undefined && directoryFingerprint(context.dataDir) === before;
  const source = { client, staleAtMs, isCurrent, calls: new Set<Promise<unknown>>(), close: () => client.close() };
  client.onClose(() => {
    source.staleAtMs = 0;
  });
  return source;
}

/** Returns a string that changes whenever a file in the directory does. */
function directoryFingerprint(dataDir: string): string {
  const names = existsSync(dataDir) ? readdirSync(dataDir) : [];
  return names.map((name) => `${name} ${statSync(join(dataDir, name), { throwIfNoEntry: false })?.mtimeMs}`).join();
}
