/** A continuous job workload for testing a store under faults. */

import { execFile } from "node:child_process";
import { promisify } from "node:util";
import { is } from "uvu/assert";
import { until } from "../../scripts/harness/deadline.ts";
import { quiet } from "../../scripts/harness/quiet.ts";
import { programPath } from "../bin/command-line.ts";
import { createKron } from "../support/runtimes.ts";
import { isKronError, type KronOptions } from "../support/shipped.ts";
import { addBacklog, checkBacklog, isStandbyMessage } from "./backlog.ts";

const callerCount = 16;
const minJobs = 200;
let schemaCount = 0;

/**
 * Enqueues jobs before, during and after `fault`, which receives a promise that resolves on the first rejected job.
 * Asserts that every acknowledged job ran, that none ran twice, and that `kron doctor` finds no problems. Returns the
 * error codes of the rejected jobs. `hasStandby` adds a backlog, and a standby that takes over at the end.
 */
export async function checkLoad(
  url: string,
  fault: (rejected: Promise<void>) => Promise<void>,
  { hasStandby = false } = {},
): Promise<ReadonlySet<string>> {
  schemaCount += 1;
  const schema = `load_${schemaCount}`;
  // If the fault outlasted the lease, runs would be interrupted and start again.
  const store = { url, schema, lease: "1h" };
  if (hasStandby) await addBacklog({ store });
  const kron = createKron({ dataDir: undefined, store });
  const runs = new Map<unknown, number>();
  kron.task("count", ({ payload }) => {
    runs.set(payload, (runs.get(payload) ?? 0) + 1);
  });
  await kron.start();
  const standby = hasStandby ? await startStandby({ store }) : undefined;
  const acknowledged: number[] = [];
  const errorCodes = new Set<string>();
  let onRejected = (): void => undefined;
  const firstRejection = new Promise<void>((resolve) => {
    onRejected = resolve;
  });
  let next = 0;
  let isStopped = false;
  const caller = async (): Promise<void> => {
    while (!isStopped) {
      next += 1;
      const number = next;
      try {
        await kron.enqueue("count", number);
        acknowledged.push(number);
      } catch (error) {
        if (!isKronError(error)) throw error;
        errorCodes.add(error.code);
        onRejected();
        // Yield, so that a stream of immediate rejections can't starve I/O.
        await new Promise(setImmediate);
      }
    }
  };
  const callers = Promise.all(Array.from({ length: callerCount }, caller));
  await until(() => acknowledged.length > minJobs, "some jobs");
  await fault(firstRejection);
  const before = acknowledged.length;
  await until(() => acknowledged.length > before + minJobs, "more jobs");
  isStopped = true;
  await callers;
  await until(
    () => acknowledged.every((number) => runs.has(number)),
    () => `${runs.size} of ${acknowledged.length} jobs have run`,
  );
  is([...runs.values()].filter((count) => count > 1).length, 0, "jobs that have run twice");
  await kron.shutdown();
  if (standby !== undefined) {
    await standby.checkpoint();
    await standby.shutdown();
    await checkBacklog({ store });
  }
  // Rejects on a nonzero exit code. This must be async, because the connection may go through a relay in this process.
  await promisify(execFile)(process.execPath, [programPath, "doctor", "--store", `${url}?schema=${schema}`]);
  return errorCodes;
}

async function startStandby(options: KronOptions) {
  let isReady = false;
  const info = (_fields: object, message: string): void => {
    isReady ||= isStandbyMessage(message);
  };
  const kron = createKron({ ...options, dataDir: undefined, logger: { ...quiet, info } });
  await kron.start();
  await until(() => isReady, "there is a standby");
  return kron;
}
