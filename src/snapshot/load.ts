/** Loads a snapshot into an empty state, and checks that nothing is missing. */

import { decodeDefinition } from "../core/model/definition-codec.ts";
import type { Run } from "../core/model/run.ts";
import { slotsPerPage } from "../core/state/changes.ts";
import type { State } from "../core/state/state.ts";
import { unpackValue } from "../journal/format/codec.ts";
import type { SnapshotStore } from "../ports.ts";
import { ByteReader } from "./codec/byte-codec.ts";
import { definitionsAndPages, isDefinitionKey, metaKey, numberOfKey, payloadKeyOf, workKey } from "./codec/keys.ts";
import { decodeMeta, type SnapshotMeta } from "./codec/meta.ts";
import { PageDecoder, restorePayload } from "./codec/page-codec.ts";
import { loadEndedIds, restoreWork } from "./codec/work-codec.ts";
import { missing } from "./errors.ts";

/** Reads a snapshot's metadata, or returns undefined if it's empty. Throws the same errors as `decodeMeta`. */
export function readMeta(store: SnapshotStore): SnapshotMeta | undefined {
  const bytes = store.get(metaKey);
  return bytes === undefined ? undefined : decodeMeta(bytes);
}

/**
 * Loads the snapshot described by `meta` into a fresh `state`. Throws `KRON_SNAPSHOT_CORRUPT`, or an error from decoding a definition.
 * After a failure, the state is unusable.
 */
export function loadSnapshot(store: SnapshotStore, meta: SnapshotMeta, state: State): void {
  const retired: [slot: number, retiredBy: number][] = [];
  const large: number[] = [];
  const runs: Run[] = [];
  const pages = new PageDecoder(state, {
    largePayload: (slot) => large.push(slot),
    retired: (slot, retiredBy) => retired.push([slot, retiredBy]),
    run: (run) => runs.push(run),
  });
  let page = 0;
  store.visit(definitionsAndPages, (key, value) => {
    if (isDefinitionKey(key)) {
      state.definitions.restore(numberOfKey(key), decodeDefinition(unpackValue(value, 0, value.length)));
      return true;
    }
    if (numberOfKey(key) !== page || state.timers.slotCount !== page * slotsPerPage) throw missing(`page ${page}`);
    pages.decode(page, new ByteReader(value, `page ${page}`));
    page += 1;
    return true;
  });
  if (!state.timers.linkRestored()) throw missing("a unique ID for every timer");
  if (state.definitions.size !== meta.definitionCount) throw missing("a definition");
  for (const slot of large) loadPayload(store, state, slot);
  for (const [slot, retiredBy] of retired.sort(([, one], [, other]) => one - other)) state.retired.add(slot, retiredBy);
  restoreWork(state, meta, store.get(workKey));
  for (const run of runs.sort((a, b) => a.id - b.id)) addRun(state, run);
  countUsers(state);
  loadEndedIds(store, state.endedIds);
  takeMeta(state, meta);
}

function addRun(state: State, run: Run): void {
  state.runs.add(run);
  if (run.state !== "running") return;
  state.runningCount += 1;
  if (run.worker === 0) return;
  state.leasedCount += 1;
  const worker = state.workers.get(run.worker);
  if (worker === undefined) throw missing(`the worker for run ${run.id}`);
  worker.runningCount += 1;
}

function loadPayload(store: SnapshotStore, state: State, slot: number): void {
  const bytes = store.get(payloadKeyOf(slot));
  if (bytes === undefined) throw missing(`the payload for timer index ${slot}`);
  restorePayload(state, slot, unpackValue(bytes, 0, bytes.length), true);
}

function countUsers(state: State): void {
  const { timers, definitions } = state;
  for (let slot = 0; slot < timers.slotCount; slot++) {
    if (!timers.has(slot)) continue;
    if (!definitions.restoreUser(timers.definition.get(slot))) throw missing(`the definition for timer index ${slot}`);
  }
}

function takeMeta(state: State, meta: SnapshotMeta): void {
  const { timers, runs, definitions } = state;
  if (timers.slotCount !== meta.slotCount || timers.size !== meta.timerCount) throw missing("a page");
  if (runs.size !== meta.runCount) throw missing("a run");
  // Any free list position that no page filled in is still undefined.
  if (timers.freeSlots.includes(undefined as unknown as number)) throw missing("a free list entry");
  definitions.restoreLastNumber(meta.lastDefinitionNumber);
  state.appliedIndex = meta.appliedIndex;
  state.appliedTerm = meta.appliedTerm;
  state.recordCount = meta.recordCount;
  state.historyCount = meta.historyCount;
  state.atMs = meta.atMs;
  state.boot = meta.boot;
  state.process = meta.process;
  state.isRunning = meta.isRunning;
  state.format = meta.format;
}
