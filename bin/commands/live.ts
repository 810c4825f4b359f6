/**
 * The ways from a command to the timers of a directory. `withLive` needs a runtime. `look` reads and `change` changes: by the runtime or,
 * without one, in the files. The code for files is loaded only then. With `--store`, the directory stands for the database
 * (`store-place.ts`).
 */

import { existsSync, realpathSync } from "node:fs";
import { findLockHolder, hasEndpoint, type RuntimePresence } from "../../src/admin/presence.ts";
import type { Caller, RuntimeClient } from "../../src/api/operations.ts";
import type { RuntimeStatus } from "../../src/api/results.ts";
import { isKronError, KronError } from "../../src/core/errors.ts";
import type { Pause } from "../../src/core/state/pauses.ts";
import { systemClock } from "../../src/system/system.ts";
import type { CommandContext } from "../context.ts";
import { CommandError, ExitCode, type ExitCodeValue } from "../exit-codes.ts";
import { printable } from "../text/printable.ts";

/** The source of an answer. */
export interface Source {
  /** The state of the runtime: its own answer, or the one in the log. */
  readonly state: RuntimePresence["state"] | RuntimeStatus["state"];
  readonly pid: number | undefined;
  readonly asOfEntry: number;
  readonly asOfMs: number;
  readonly via: "socket" | "files";
  /** Absent if nothing is paused. */
  readonly pauses?: readonly Pause[];
}

/** Facts about an answer. */
export interface Seen {
  readonly runtime: Source;
  /** Call it at the end. Prints what is missing from the answer, and returns the exit code. */
  report(): ExitCodeValue;
}

/** An answer with its source. */
export type With<T> = T & { readonly seen: Seen };

/** A connection to a runtime. */
export interface Live {
  readonly client: RuntimeClient;
  readonly status: RuntimeStatus;
}

const connectMs = 3_000;

/** Asks the runtime; undefined if there is none, or if it ends or hangs meanwhile. Then the files give the answer. */
export async function askLive<T>(context: CommandContext, ask: (live: Live) => Promise<T>): Promise<T | undefined> {
  const answer = await askIfThere(context, ask);
  if (answer === undefined) await context.copyStore?.();
  return answer;
}

async function askIfThere<T>(context: CommandContext, ask: (live: Live) => Promise<T>): Promise<T | undefined> {
  const live = await findLive(context);
  if (live === undefined) return undefined;
  try {
    return await ask(live);
  } catch (error) {
    if (!isGone(error)) throw error;
    context.output.message(`note: the runtime has ended (${printable(error.message)}); this is the state in its files`);
    return undefined;
  } finally {
    await live.client.close();
  }
}

/** Calls `act` with a connection to the runtime. Rejects with a `CommandError` if there is none. */
export async function withLive<T>(context: CommandContext, act: (live: Live) => Promise<T>): Promise<T> {
  if (context.isOffline) {
    throw new CommandError(ExitCode.USAGE, "This command needs a running runtime, so it does not work with --offline");
  }
  const live = await connectLive(context);
  try {
    return await act(live);
  } finally {
    await live.client.close();
  }
}

/** A connection to the runtime, for commands that read. If it cannot be used, prints the reason and returns undefined. */
async function findLive(context: CommandContext): Promise<Live | undefined> {
  const { dataDir, isOffline, output } = context;
  // Usually there is no runtime, and then nothing needs to be loaded.
  if (isOffline || !hasEndpoint(dataDir)) return undefined;
  try {
    return await connectLive(context);
  } catch (error) {
    const isNobody = error instanceof CommandError && error.exitCode === ExitCode.UNREACHABLE;
    if (isNobody || isKronError(error, "KRON_DIR_UNUSABLE")) return undefined;
    if (!isKronError(error)) throw error;
    output.message(`note: the runtime does not answer (${printable(error.message)}); this is the state in its files`);
    return undefined;
  }
}

/** A connection to the runtime of the directory. Rejects with a `CommandError` if there is none. */
export async function connectLive({ dataDir, store }: CommandContext): Promise<Live> {
  const { IpcClient: Client } = await import("../../src/ipc/client.ts");
  const options = { clock: systemClock(), deadlineMs: connectMs };
  let client: RuntimeClient;
  try {
    client = (await Client.connect(dataDir, options)) as RuntimeClient;
  } catch (error) {
    throw isKronError(error, "KRON_UNREACHABLE") ? unreachable({ dataDir, store }, error) : error;
  }
  try {
    const status = await client.call("runtime.status", null, { deadlineMs: connectMs });
    // A copied directory has the same token, and may name the same port. That of a store represents another machine.
    if (store === undefined && realPath(status.dataDir) !== realPath(dataDir)) throw foreign(status.dataDir);
    return { client, status };
  } catch (error) {
    await client.close();
    throw isGone(error) ? unreachable({ dataDir, store }, error) : error;
  }
}

/** Undefined if the directory was moved or removed. */
function realPath(directory: string): string | undefined {
  return existsSync(directory) ? realpathSync(directory) : undefined;
}

function unreachable({ dataDir, store }: Pick<CommandContext, "dataDir" | "store">, error: KronError): CommandError {
  if (store !== undefined) {
    const hint = "Start the application that uses it, or `kron runtime start` with the same --store";
    return new CommandError(ExitCode.UNREACHABLE, "No process runs the timers of the store", hint);
  }
  const pid = findLockHolder(dataDir);
  if (pid === undefined) {
    return new CommandError(
      ExitCode.UNREACHABLE,
      `No Kron runtime is running in ${printable(dataDir)}`,
      "Start the application that uses this directory, or `kron runtime start`; or name another with --data-dir or KRON_HOME",
    );
  }
  return new CommandError(
    ExitCode.UNREACHABLE,
    `Process ${pid} uses ${printable(dataDir)}, but does not answer: ${printable(error.message)}`,
    "A runtime with the option ipc: false accepts no commands; or it hangs",
  );
}

function foreign(dataDir: string): KronError {
  return new KronError("KRON_IPC_FOREIGN", `Expected the runtime of this directory, got that of ${dataDir}`);
}

/** Whether the runtime does not exist, or no longer. */
export function isGone(error: unknown): error is KronError {
  return (
    isKronError(error, "KRON_DISCONNECTED") || isKronError(error, "KRON_STOPPED") || isKronError(error, "KRON_DEADLINE")
  );
}

/** The answer of `ask`, which reads from the runtime or from the files. Rejects with errors of `ask`. */
export async function look<T extends object>(
  context: CommandContext,
  ask: (asked: Caller) => Promise<T>,
): Promise<With<T>> {
  const found = await askLive(context, async (live) => ({
    seen: { runtime: sourceOf(live), report: () => ExitCode.OK },
    ...(await ask(live.client)),
  }));
  return found ?? (await (await import("./offline/files-client.ts")).readFiles(context, ask));
}

/** The runtime as a source. */
export function sourceOf({ status }: Pick<Live, "status">): Source {
  const { state, pid, lastIndex, lastAtMs, pauses } = status;
  return { state, pid, asOfEntry: lastIndex, asOfMs: lastAtMs, via: "socket", ...(pauses.length > 0 && { pauses }) };
}

/** Prints a note that no runtime executes the shown due times. `more` is about the last runtime. */
export function noteNoRuntime(context: CommandContext, { runtime }: Seen, more = "timers run when one starts"): void {
  if (context.output.options.isJson || runtime.via === "socket" || runtime.state === "running") return;
  sayNoRuntime(context, more);
}

/** Prints that no runtime is running, with the directory: the user may have meant another one. */
export function sayNoRuntime({ output, dataDir, store }: CommandContext, more: string): void {
  output.message(
    `note: no Kron runtime is running ${store === undefined ? `in ${printable(dataDir)}` : "on this store"}; ${more}`,
  );
}

/**
 * Makes a change: by the runtime or, without one, in the files, with their lock and without running any timers. Rejects with errors of
 * `byRuntime` and `inFiles`, and as the start of a runtime does.
 */
export async function change<T extends object>(
  context: CommandContext,
  byRuntime: (live: Live) => Promise<T>,
  inFiles: (asked: Caller) => Promise<T>,
): Promise<T & { readonly via: "socket" | "files" }> {
  const made = await askLive(context, byRuntime);
  if (made !== undefined) return { ...made, via: "socket" };
  if (context.obstacle !== undefined) throw context.obstacle;
  const { changeFiles } = await import("./offline/files-client.ts");
  return { ...(await changeFiles(context, inFiles)), via: "files" };
}
