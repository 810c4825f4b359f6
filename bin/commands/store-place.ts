/**
 * Gives commands with `--store` a private directory that represents the database, as if it were a data directory. While an application owns
 * the timers, the directory has its address. Otherwise it has a copy of the store, and changes by a command are written back.
 */

import { closeSync, mkdtempSync, openSync, rmSync } from "node:fs";
import { join } from "node:path";
import { readStore } from "../../src/config/store-options.ts";
import { assert } from "../../src/core/assert.ts";
import { isKronError, type KronError } from "../../src/core/errors.ts";
import { tenantOf } from "../../src/core/ids.ts";
import { lockName } from "../../src/journal/files.ts";
import { appendFromFiles, writeFiles } from "../../src/postgres/store-files.ts";
import { StoreNode } from "../../src/postgres/store-node.ts";
import { findSpaces, spaceOf } from "../../src/postgres/tenant-shares.ts";
import { systemClock, systemRandom } from "../../src/system/system.ts";
import type { StoreUse } from "../command.ts";
import type { CommandContext } from "../context.ts";
import { CommandError, ExitCode } from "../exit-codes.ts";

const tools = { clock: systemClock(), random: systemRandom() };

/** Does `work` with directories that stand for the store at `url`. `given`: the arguments of the command, and `--timer`. */
export async function atStore<T>(
  url: string,
  { way, spaces }: StoreUse,
  context: CommandContext,
  given: readonly string[],
  work: (context: CommandContext) => Promise<T>,
): Promise<T> {
  const main = await StoreNode.open(readStore(url), { ...tools, isNewRefused: true });
  const nodes = new Map<number, StoreNode>();
  const copies: Copy[] = [];
  /** Why an application that runs the timers cannot be asked. */
  let obstacle: KronError | undefined;
  try {
    const { database, schema } = main.space;
    const used = await findSpaces(database, schema);
    const ids = spaces === "always" ? [] : given;
    const named = spaceIn(url) ?? spaceOf(ids.map(tenantOf).find((tenant) => tenant !== null) ?? null);
    const isOverall = (spaces === "always" || (spaces === "all" && given.length === 0)) && spaceIn(url) === undefined;
    if (spaces === "one" && used.length > 1 && spaceIn(url) === undefined) {
      const message = `A backup holds one space, but the timers are in spaces ${used.join(", ")}: name one in the URL`;
      const hint =
        "Back up the whole database instead, for example with pg_dump; or add ?space=0 for timers without a tenant";
      throw new CommandError(ExitCode.USAGE, message, hint);
    }
    if (!isOverall && named === 0 && used.length > 1 && way === "copy") {
      const others = used.filter((id) => id > 0).join(", ");
      context.output.message(
        `note: this is about timers without a tenant; add ?space=… to the URL for those of space ${others}`,
      );
    }
    const mayAsk = !context.isOffline && way !== "copy";
    const isReached = (node: StoreNode): Promise<boolean> =>
      node.pointToOwner().catch((error: unknown) => {
        if (!isKronError(error)) throw error;
        if (obstacle === undefined) context.output.message(`note: ${error.message}; this is the state in the database`);
        obstacle = error;
        return false;
      });
    const nodeAt = (directory: string) => [...nodes.values()].find((one) => one.directory === directory);
    const findOwner = async (directory: string): Promise<void> => {
      await nodeAt(directory)?.pointToOwner().catch(unlessExpected);
    };
    const copyStore = async (directory: string): Promise<void> => {
      const node = nodeAt(directory);
      if (node !== undefined && !copies.some((one) => one.node === node)) copies.push(await copy(node));
    };
    const withCurrentLog = async <T>(directory: string, read: (copyDir: string) => Promise<T>): Promise<T> => {
      const node = nodeAt(directory);
      assert(node !== undefined, "the directory belongs to the store");
      const copyDir = mkdtempSync(join(directory, "log-"));
      try {
        await writeFiles(node.space, copyDir, tools, { withHistory: false });
        return await read(copyDir);
      } finally {
        rmSync(copyDir, { recursive: true, force: true });
      }
    };
    const nodeOf = (id: number): StoreNode => {
      const node = nodes.get(id) ?? (id === 0 ? main : main.beside(id));
      nodes.set(id, node);
      return node;
    };
    const open = async (id: number): Promise<string> => {
      const node = nodeOf(id);
      const isLive = mayAsk && (await isReached(node));
      if (!isLive || way === "both") await copyStore(node.directory);
      return node.directory;
    };
    const dirOfTimer = async (id: string, isRead: boolean): Promise<string> => {
      const space = spaceOf(tenantOf(id));
      const node = nodes.get(space);
      if (node !== undefined) return node.directory;
      if (isRead && !used.includes(space)) return join(main.directory, "none");
      return open(space);
    };
    const saveFiles = async (directory: string): Promise<void> => {
      const changed = copies.find(({ node }) => node.directory === directory);
      assert(changed !== undefined, "only a copy is changed");
      changed.lastIndex = await appendFromFiles(changed.node, changed.lastIndex, tools).catch((error: unknown) => {
        throw isKronError(error, "KRON_STORE_HELD") ? (obstacle ?? error) : error;
      });
      const loss = await changed.node.space.findLoss(true);
      if (loss !== undefined) context.output.message(`warning: ${loss.message}\nhint: ${loss.hint}`);
    };
    const copiedAtMs = context.nowMs();
    const directories: string[] = [];
    const opened = isOverall ? used : [used.includes(named) ? named : 0];
    for (const id of opened) directories.push(await open(id));
    const [dataDir = main.directory, ...tenantDirs] = directories;
    const files = { dataDir, tenantDirs, spaces: opened, copiedAtMs, copyStore, withCurrentLog, saveFiles, obstacle };
    const findAgain = async () =>
      new Map((isOverall ? await findSpaces(database, schema) : opened).map((id) => [id, nodeOf(id).directory]));
    return await work({
      ...context,
      ...files,
      findOwner,
      findSpaces: findAgain,
      spaceOfTimer: (id) => spaceOf(tenantOf(id)),
      ...(spaces === "each" && { dirOfTimer }),
    });
  } finally {
    for (const { lock } of copies) if (lock !== undefined) closeSync(lock);
    for (const node of nodes.values()) if (node !== main) await node.close();
    await main.close();
  }
}

/** The connection that follows fails, too, and says so. */
function unlessExpected(error: unknown): void {
  if (!isKronError(error)) throw error;
}

/** As in `postgres://host/database?space=3`, for commands about one log. */
function spaceIn(url: string): number | undefined {
  const digits = /[?&]space=(\d+)/.exec(url)?.[1];
  return digits === undefined ? undefined : Number(digits);
}

/** A space as files, in the directory of its node. */
interface Copy {
  readonly node: StoreNode;
  /** The last entry in the store. */
  lastIndex: number;
  readonly lock: number | undefined;
}

/** Writes the space of a node to its directory. */
async function copy(node: StoreNode): Promise<Copy> {
  const lastIndex = await writeFiles(node.space, node.directory, tools);
  // While the lock file is open, commands see that a runtime is at work, and do not say that it has crashed.
  const { isOwned } = await node.space.head();
  return { node, lastIndex, lock: isOwned ? openSync(join(node.directory, lockName), "r") : undefined };
}
