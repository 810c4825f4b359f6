/**
 * Measures the tombstones of finished jobs: memory use, time per operation, and the time for a full pass.
 *
 * Usage: `node --expose-gc dist/bench/tombstones.js [ids]` (default: 1,000,000)
 */

import { outcomeCode, Status } from "../src/core/model/outcome.ts";
import { buildGroups, type NamedTombstone, type NumberedBytes, Tombstones } from "../src/core/state/tombstones.ts";

const count = Number(process.argv[2] ?? 1_000_000);
const ids = new Tombstones();
const idOf = (n: number): string => `invoice:${n}`;

async function usedBytes(): Promise<number> {
  globalThis.gc?.();
  // Array buffers are freed shortly after the collection.
  await new Promise((resolve) => setTimeout(resolve, 100));
  globalThis.gc?.();
  const { heapUsed, arrayBuffers } = process.memoryUsage();
  return heapUsed + arrayBuffers;
}

function millisecondsOf(work: () => void): number {
  const startedAt = performance.now();
  work();
  return performance.now() - startedAt;
}

function printEach(name: string, work: (n: number) => void): void {
  const ms = millisecondsOf(() => {
    for (let n = 1; n <= count; n++) work(n);
  });
  console.log(`${name.padEnd(18)} ${((ms * 1_000) / count).toFixed(2)} µs`);
}

function printOnce(name: string, work: () => void): void {
  console.log(`${name.padEnd(18)} ${millisecondsOf(work).toFixed(1)} ms`);
}

console.log(`${count} tombstones, node ${process.version}`);
const before = await usedBytes();
const [status, lastOutcome] = [Status.COMPLETED, outcomeCode("SUCCEEDED")];
const batch: NamedTombstone[] = [];
// The engine typically evicts about 1,000 timers per batch.
printEach("add", (n) => {
  batch.push({ id: idOf(n), lastRow: n, status, lastOutcome, rowCount: 1, taskHash: 0 });
  if (n % 1_000 === 0 || n === count) ids.add(batch.splice(0), "secret");
});
console.log(`${"memory".padEnd(18)} ${(((await usedBytes()) - before) / 1e6).toFixed(1)} MB`);
printEach("find", (n) => ids.get(idOf(n)));
printEach("miss", (n) => ids.get(idOf(count + n)));
let groups: NumberedBytes[] = [];
printOnce("write all", () => {
  const gathering = buildGroups(ids.takeChanges());
  let step = gathering.next();
  while (step.done !== true) step = gathering.next();
  groups = step.value;
});
printOnce("load all", () =>
  new Tombstones().restore(ids.head, (take) => {
    for (const group of groups) take(...group);
  }),
);
printOnce("prune 1/30", () => ids.drop(count / 30, 0));
