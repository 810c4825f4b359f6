/**
 * A store moves the log. A supervisor or server still has a directory for what belongs to one machine: its lock, its
 * socket, and its output. The socket lets commands reach this machine's service, whichever process leads.
 */

import { createHash } from "node:crypto";
import type { KronSettings } from "../../config/kron-options.ts";
import { parseInput } from "../../contract/params.ts";
import type { InterruptedRun, RuntimeStatus } from "../../contract/results/results.ts";
import { redactValue } from "../../core/views/redact.ts";
import { prepareDirectory } from "../../disk/directory.ts";
import { acquireLock } from "../../disk/lock.ts";
import { nodeDisk } from "../../disk/node-disk.ts";
import type { IpcMethod } from "../../ipc/methods.ts";
import { IpcServer } from "../../ipc/server.ts";

export interface ServiceDirectoryOptions {
  readonly dataDir: string;
  /** The PostgreSQL URL. */
  readonly store: string;
  readonly mode: "supervised" | "server";
  readonly runtime: Pick<KronSettings, "clock" | "random" | "logger">;
  readonly drainMs: number;
  /** Starts a shutdown, and resolves to the runs that it interrupted, before the directory closes. */
  readonly shutdown: (drainMs: number) => Promise<readonly InterruptedRun[]>;
  readonly methods?: readonly (readonly [name: string, method: IpcMethod])[];
}

/** The response to `runtime.status` in such a directory. */
export interface ServiceStatus
  extends Pick<RuntimeStatus, "dataDir" | "pid" | "mode" | "state" | "running" | "drainMs"> {
  /** See `storeIdOf`. */
  readonly storeId: string;
}

/** Locks the directory and listens in it, until the returned function is called. Rejects like `IpcServer.listen`, or with `KRON_DIR_LOCKED`. */
export async function openServiceDirectory(options: ServiceDirectoryOptions): Promise<() => Promise<void>> {
  const { dataDir, mode, drainMs, runtime } = options;
  const { pid } = process;
  const storeId = storeIdOf(options.store);
  const status: ServiceStatus = { dataDir, pid, mode, state: "running", running: 0, drainMs, storeId };
  const shutdown = async (params: unknown) => {
    const interruptedRuns = await options.shutdown(parseInput("runtime.shutdown", params).drainMs ?? drainMs);
    return { pid, running: interruptedRuns.length, interruptedRuns };
  };
  const methods = new Map<string, IpcMethod>([
    ["runtime.status", { kind: "unary", call: () => status }],
    ["runtime.shutdown", { kind: "unary", call: shutdown }],
    ...(options.methods ?? []),
  ]);

  prepareDirectory(dataDir, nodeDisk);
  const lock = acquireLock(dataDir);
  try {
    const { clock, random, logger } = runtime;
    const server = await IpcServer.listen(dataDir, { methods, identity: { uuid: "", mode }, clock, random, logger });
    return () => server.close().finally(() => lock.release());
  } catch (error) {
    lock.release();
    throw error;
  }
}

/** Tells whether a command and a service were given the same URL, without revealing its password. */
export function storeIdOf(url: string): string {
  return createHash("sha256")
    .update(String(redactValue(url)))
    .digest("hex");
}
