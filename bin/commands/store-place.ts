/**
 * Gives commands with `--store` a private directory that represents the database, as if it were a data directory. While an application owns
 * the timers, the directory has its address. Otherwise it has a copy of the store, and changes by a command are written back.
 */

import { closeSync, mkdtempSync, openSync, rmSync } from "node:fs";
import { join } from "node:path";
import { readStore } from "../../src/config/store-options.ts";
import { assert } from "../../src/core/assert.ts";
import { isKronError, type KronError } from "../../src/core/errors.ts";
import { lockName } from "../../src/journal/files.ts";
import { appendFromFiles, writeFiles } from "../../src/postgres/store-files.ts";
import { StoreNode } from "../../src/postgres/store-node.ts";
import { systemClock, systemRandom } from "../../src/system/system.ts";
import type { StoreUse } from "../command.ts";
import type { CommandContext } from "../context.ts";

const tools = { clock: systemClock(), random: systemRandom() };

/** Runs `work` with a temporary directory that stands in for the store at `url`. */
export async function atStore<T>(
  url: string,
  use: StoreUse,
  context: CommandContext,
  work: (context: CommandContext) => Promise<T>,
): Promise<T> {
  const node = await StoreNode.open(readStore(url), { ...tools, isNewRefused: true });
  const dataDir = node.directory;
  let copied: Copy | undefined;
  /** Why an application that runs the timers cannot be asked. */
  let obstacle: KronError | undefined;
  const onUnreachable = (error: unknown): false => {
    if (!isKronError(error)) throw error;
    context.output.message(`note: ${error.message}; this is the state in the database`);
    obstacle = error;
    return false;
  };
  const findOwner = async (): Promise<void> => {
    await node.pointToOwner().catch(unlessExpected);
  };
  const copyStore = async (): Promise<void> => {
    copied ??= await copy(node);
  };
  const withCurrentLog = async <T>(read: (copyDir: string) => Promise<T>): Promise<T> => {
    const copyDir = mkdtempSync(join(dataDir, "log-"));
    try {
      await writeFiles(node.table, copyDir, tools, { withHistory: false });
      return await read(copyDir);
    } finally {
      rmSync(copyDir, { recursive: true, force: true });
    }
  };
  const saveFiles = async (): Promise<void> => {
    assert(copied !== undefined, "only a copy is changed");
    copied.lastIndex = await appendFromFiles(node, copied.lastIndex, tools).catch((error: unknown) => {
      throw isKronError(error, "KRON_STORE_HELD") ? (obstacle ?? error) : error;
    });
    const loss = await node.table.findLoss(true);
    if (loss !== undefined) context.output.message(`warning: ${loss.message}\nhint: ${loss.hint}`);
  };
  try {
    const copiedAtMs = context.nowMs();
    const isLive = !context.isOffline && use !== "copy" && (await node.pointToOwner().catch(onUnreachable));
    if (!isLive || use === "both") await copyStore();
    return await work({ ...context, dataDir, copiedAtMs, findOwner, copyStore, withCurrentLog, saveFiles, obstacle });
  } finally {
    if (copied?.lock !== undefined) closeSync(copied.lock);
    await node.close();
  }
}

/** The connection that follows fails, too, and says so. */
function unlessExpected(error: unknown): void {
  if (!isKronError(error)) throw error;
}

/** The store as files, in the directory of its node. */
interface Copy {
  /** The last entry in the store. */
  lastIndex: number;
  readonly lock: number | undefined;
}

/** Writes the store to the node's directory. */
async function copy(node: StoreNode): Promise<Copy> {
  const lastIndex = await writeFiles(node.table, node.directory, tools);
  // While the lock file is open, commands see that a runtime is at work, and do not say that it has crashed.
  const { isOwned } = await node.table.head();
  return { lastIndex, lock: isOwned ? openSync(join(node.directory, lockName), "r") : undefined };
}
