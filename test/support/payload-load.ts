/**
 * A backlog that keeps payload files busy during a campaign. Its jobs are never due, and their payloads are checked and
 * replaced in turn, which fills new files and leaves gaps in old ones. Some are never replaced, so Kron can only delete
 * one of the first files by moving them.
 */

import assert from "node:assert/strict";
import { setTimeout as sleep } from "node:timers/promises";
import type { PostgresServer } from "../../scripts/harness/postgres-server.ts";
import { nodeDisk } from "../../src/disk/node-disk.ts";
import { Kron, type KronOptions, type TenantKron } from "../../src/index.ts";
import { IpcClient } from "../../src/ipc/client.ts";
import { codeOf } from "../../src/primitives/errors.ts";
import { listPayloadFiles, parsePayloadFileName } from "../../src/snapshot/payloads/payload-paths.ts";
import { systemClock } from "../../src/system/system.ts";

type Target = Pick<TenantKron, "enqueue" | "jobs">;

/** Keeps the backlog out of other checkers' lists. */
export const payloadTenant = "payloads";

const ids = Array.from({ length: 48 }, (_, index) => `filed-${index}`);
const erasedId = "erased";
const stragglerInterval = 6;
const compactionPauseMs = 4_000;
/** What a fault may do to a request. */
export const faultCodes: readonly unknown[] = [
  "KRON_OUTCOME_UNKNOWN",
  "KRON_UNREACHABLE",
  "KRON_DISCONNECTED",
  "KRON_STOPPED",
  "KRON_DISK_FULL",
  "KRON_JOURNAL_FAILED",
  "KRON_STORE_FAILED",
];

const payloadOf = (id: string, version: number) => ({ version, text: "".padEnd(150_000, `${id}/${version} `) });

/** Whether a job belongs to this backlog. */
export function isPayloadJob(id: string | undefined): boolean {
  return id !== undefined && (ids.includes(id) || id === erasedId);
}

/** Enqueues 7 MB, which the next checkpoint moves to two files. */
export async function addPayloads(target: Target): Promise<void> {
  for (const id of ids) await target.enqueue("filed", payloadOf(id, 0), { id, after: "365d" });
}

/** Leaves the backlog in files, under `payloadTenant`, before any other process starts. */
export async function seedPayloads(options: KronOptions): Promise<void> {
  await using kron = new Kron({ ...options, logger: false });
  await kron.start();
  await addPayloads(kron.tenant(payloadTenant));
  await kron.checkpoint();
}

/** Checks and replaces payloads, starting with job number `from`. Rejects if one is wrong. With `isRemoving`, it also gives checkpoints something to erase. */
export async function churnPayloads(
  target: Target,
  { from = 0, pauseMs = 200, isRemoving = false },
  isRunning: () => boolean,
): Promise<void> {
  for (let turn = from; isRunning(); turn++) {
    const id = ids[turn % ids.length] as string;
    try {
      const version = await checkPayload(target, id);
      if (turn % stragglerInterval !== 0) await target.jobs.update(id, { payload: payloadOf(id, version + 1) });
      else if (isRemoving) {
        await target.enqueue("filed", null, { id: erasedId, after: "365d" });
        await target.jobs.removeMany({ ids: [erasedId] });
      }
    } catch (error) {
      if (!faultCodes.includes(codeOf(error))) throw error;
    }
    await sleep(pauseMs);
  }
}

/** Removes a timer, so that the checkpoint is an erasure, which also empties every payload file that has a gap. */
export async function erase(kron: Pick<Kron, "tenant" | "checkpoint">): Promise<void> {
  const target = kron.tenant(payloadTenant);
  await target.schedule(erasedId, { every: "365d", task: "filed" });
  await target.timers.remove(erasedId);
  await kron.checkpoint();
}

/** Asserts that every payload is intact. */
export async function checkPayloads(target: Target): Promise<void> {
  for (const id of ids) await checkPayload(target, id);
}

/** Resolves to the payload's version. */
async function checkPayload({ jobs }: Target, id: string): Promise<number> {
  const { version, text } = Object((await jobs.get(id))?.payload);
  assert.ok(text === payloadOf(id, version).text, `${id} has lost its payload`);
  return version;
}

/** The names of a directory's finished payload files. */
export function payloadFilesIn(directory: string): string[] {
  return listPayloadFiles(directory, nodeDisk)
    .filter((name) => parsePayloadFileName(name) !== undefined)
    .sort();
}

/** Counts the payload files that have appeared and disappeared since its first look. */
export class PayloadFileWatch {
  readonly counts = { payloadFilesWritten: 0, payloadFilesDeleted: 0 };
  /** The compactions that erased every node. */
  erasureCount = 0;
  #last: readonly string[] | undefined;

  get hasSeenBoth(): boolean {
    return Object.values(this.counts).every((count) => count > 0);
  }

  /** Runs `work`, while making running nodes checkpoint far more often than their defaults would. */
  async whileCompacting(directories: readonly string[], work: () => Promise<void>): Promise<void> {
    const compact = async (directory: string): Promise<void> => {
      if (await tryCompact(directory)) this.erasureCount += 1;
    };
    await Promise.all(directories.map(compact));
    this.erasureCount = 0;
    await this.look(directories);

    let isWorking = true;
    const loops = directories.map(async (directory) => {
      for (; isWorking; await sleep(compactionPauseMs)) await compact(directory);
    });
    try {
      await work();
    } finally {
      isWorking = false;
      await Promise.all(loops);
    }
  }

  /** Takes a database, or the data directories. */
  async look(place: PostgresServer | readonly string[]): Promise<PayloadFileWatch["counts"]> {
    const query = "select epoch from kron.snapshot where number = 0";
    const names = "sql" in place ? ((await place.sql(query)).match(/\d+/g) ?? []) : place.flatMap(payloadFilesIn);
    const [now, last]: [readonly string[], readonly string[]] = [names, this.#last ?? names];
    this.counts.payloadFilesWritten += now.filter((name) => !last.includes(name)).length;
    this.counts.payloadFilesDeleted += last.filter((name) => !now.includes(name)).length;
    this.#last = now;
    return this.counts;
  }
}

/** Resolves to whether an erasure ran and left nothing. Does nothing if a fault has hit the node. */
async function tryCompact(directory: string): Promise<boolean> {
  const client = await IpcClient.connect(directory, { clock: systemClock(), deadlineMs: 10_000 }).catch(
    () => undefined,
  );
  const result = await client?.call("journal.compact", { acceptMissingRows: false }).catch(() => undefined);
  await client?.close();
  return Object(result).erasure?.left.length === 0;
}
